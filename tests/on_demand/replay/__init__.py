"""Shows that two commits behave alike, or how they differ. See docs/contributing/replay.md.

It compares:

- after each step: all objects and Helm revisions, the statuses that were written in between, events, the commands that
  people ran, and the requests to the API server, in their order. Reads are reported apart from writes, and say whether
  a cache may answer;
- when next steps change: ``why`` and ``plan``;
- at the end of a history, and on stored data: the reading commands as tables and JSON, with their requests and exit
  codes, the evidence pack, and the web pages. Of each kind, they show the oldest object and the three newest;
- on stored data: what the operator writes when it starts, and the notifications of two days.

Only resource versions and the names of temporary folders are left out. UIDs, ticket keys, and the tokens of forms are
the same in every run.
"""
