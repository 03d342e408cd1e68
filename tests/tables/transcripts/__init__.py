"""Short stories, with all that the next steps and the account say on the way.

Other tests check that an answer contains what it has to. These notice when it says anything more, or anything else.
"""
