"""The connector: a process beside the operator that talks to change systems (ServiceNow, Jira) and Git servers.

For tickets, ``tasks``, ``readings``, ``freezes``, and ``content`` decide, and do no I/O. ``worker`` says when to act,
and ``reader`` and ``writer`` do it. All that has to survive a crash is in ``status.tickets`` of the changes. For Git
servers, start with ``sources``.
"""
