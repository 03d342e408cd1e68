"""The settings of Argo CD and Flux that could open a way around the gates, or stall a release.

``judgment`` is the entry point. The modules follow Argo CD 3.5, and name the files of its source that they mirror.
"""
