"""The public surface: what scripts and programs rely on. CONTRIBUTING.md says how it is checked.

Each released commit has a file with its additions, and today.txt has what came later. ``needs:`` lists what is
required, which may only become less. The command lines from the released manuals have to be accepted, too.
"""
