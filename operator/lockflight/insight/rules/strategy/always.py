"""Holds the fixed texts of the process document: its terms, and what the gates enforce under any rules."""

from typing import Final

from lockflight.insight.rules.strategy.words import Topic

TERMS: Final = {
    "Release": "One version of an application.",
    "Stack": "The applications of one team, with their own environments.",
    "Environment, tier": "A place where releases run. Its tier says how close to production it is. UAT is the user "
    "acceptance test.",
    "Promotion": "The deployment of a release to an environment. The release has passed there once its checks and "
    "sign-offs are complete.",
    "Role": "A named right to approve, sign off, or report, such as cab for the change advisory board. Section 6 says "
    "who holds it.",
    "Level": "How much access somebody has to what runs, from View to Admin. Section 6 explains each.",
    "Gate": "A condition that Lockflight checks before it deploys.",
    "Guard": "A policy in the Kubernetes API server, through which every write passes. It keeps people from changing "
    "what runs.",
    "Train, candidate": "A train is a date on which releases go to production. An application's release on it is its "
    "candidate.",
    "Change": "A request to deploy. It is of type normal, standard, or emergency.",
    "Hotfix": "A release that is built from the one in production, to repair it.",
    "Freeze": "A period in which no deployment starts, unless the freeze exempts it.",
}

DATA: Final = (
    "Production data is allowed only in tier Production. Lockflight judges data by what a release declares, and by the "
    "labels of volumes, secrets, and configuration. It does not read the data itself."
)

ACCESS_LEVELS: Final = (
    ("View", "Read everything except secrets."),
    ("Operate", "Also scale applications, and restart their pods."),
    ("Edit", "Also read secrets, write, and open a shell."),
)

EVERY_PROMOTION: Final = (
    "A required test result that has failed stops the release, until its author replaces it and gives a reason.",
    "A release whose sign-off was rejected goes no further, unless it is deployed there again and signed off. Nobody "
    "may sign off a release that they created or wrote.",
    "Production takes no lower version than the one that it runs, except as a rollback.",
    "After a hotfix, production takes only releases that contain it.",
)

CHANGES: Final = {
    Topic.CHANGES: {
        "What is approved": "An approval is for exactly what would be deployed. Any edit of the change or of the "
        "configuration voids it, and so does a test that fails afterward. Each person counts once.",
        "Security": "Every change to production must state its impact on security, unless its pattern does. An "
        "emergency may leave that to its review.",
        "Rollback": "A rollback to the release that ran before needs no new approval, and passes freezes, until the "
        "change that it undoes is closed or its rollback plan ends. By default, that plan ends one day after the "
        "change's schedule, train, or deployment. A later rollback needs a change of its own. The rollback of a "
        "first deployment uninstalls it.",
    },
    Topic.NORMAL: {
        "Risk": "The risk is the higher of what the requester declares and what Lockflight computes from the "
        "differences and from earlier failures. It is always high if the release cannot be rolled back, or may "
        "delete data.",
    },
    Topic.STANDARD: {
        "Tests": "It needs the same test results, checks, and sign-offs as any other release. A first deployment "
        "cannot be a standard change.",
    },
    Topic.EMERGENCY: {
        "What it never skips": "It never gets past a failed test, a rejection, or the rules on data and access. In the "
        "environments that it passes, it waits for the automated verifications after its deployment. "
        "It passes a freeze only as that freeze allows.",
        "Overdue work": "An overdue ratification stops other changes, as an overdue review does (control 4.6). Overdue "
        "tests let only a release pass that has all its own tests, a rollback, or a removal.",
    },
}
