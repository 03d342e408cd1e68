"""The commands for pipelines' logins and for Git servers."""
