"""Defines the steps that people take for a whole train, in their usual order. Each becomes a command and a web form.

``listing.py`` runs them, and the other files of this folder say what each would do.
"""

from dataclasses import replace
from typing import Final

from lockflight.api.kinds import CHANGE_REQUEST, FREEZE_WINDOW, PROMOTION, RELEASE_CALENDAR
from lockflight.operations.calendar.train import deciding, deploying, holding, stopping
from lockflight.operations.calendar.train.listing import Question, Step
from lockflight.policy.approvals.rights import APPROVAL_ROLES, SIGN_OFF

_ENVIRONMENT: Final = Question(name="env", label="Environment", metavar="ENVIRONMENT", shapes_list=True)
_ROLE: Final = Question(name="role", label="Your role, if several count", metavar="ROLE", shapes_list=True)
_REASON: Final = Question(name="reason", label="Reason", required=True)
_HOLD: Final = ("patch", FREEZE_WINDOW.plural)

_STEPS: Final = (
    Step(
        name="promote",
        verb="Promote",
        purpose="Promote the releases of a train to an environment.",
        items=deploying.to_promote,
        right=("create", PROMOTION.plural),
        questions=(replace(_ENVIRONMENT, required=True),),
    ),
    Step(
        name="sign-off",
        verb="Sign off",
        purpose="Sign off on the releases of a train that wait for you.",
        items=deciding.to_sign_off,
        right=(SIGN_OFF, APPROVAL_ROLES),
        questions=(_ENVIRONMENT, _ROLE, Question(name="comment", label="Comment")),
    ),
    Step(
        name="raise",
        verb="Raise changes",
        purpose="Raise the normal changes with which the releases of a train go to production.",
        items=deploying.to_raise,
        right=("create", CHANGE_REQUEST.plural),
        questions=(
            Question(name="assessment", label="What could go wrong, and how you checked", required=True),
            Question(name="security-impact", label="Impact on security", required=True),
            Question(
                name="together",
                label="The releases of each stack belong together: none starts until all may",
                metavar="",
            ),
        ),
    ),
    Step(
        name="review",
        verb="Review",
        purpose="Review and close the changes that a train has carried out. They then no longer cover a rollback.",
        items=deciding.to_review,
        right=("review", APPROVAL_ROLES),
        questions=(_ROLE, Question(name="summary", label="What happened, and lessons learned", required=True)),
    ),
    Step(
        name="hold",
        verb="Hold",
        purpose="Put a train on hold, with everything that joins it later. Approvals stay.",
        items=holding.to_hold,
        is_for_empty_train=True,
        right=_HOLD,
        questions=(_REASON,),
    ),
    Step(
        name="unhold",
        verb="Resume",
        purpose="End the hold on a train and its releases, or take a drop back.",
        items=holding.to_unhold,
        is_for_empty_train=True,
        right=_HOLD,
    ),
    Step(
        name="move",
        verb="Move",
        purpose="Move a train to another time. Its releases move with it.",
        items=stopping.to_move,
        right=("patch", RELEASE_CALENDAR.plural),
        questions=(
            Question(
                name="to",
                label="New start in production, in the calendar's time zone",
                metavar="TIME",
                required=True,
                shapes_list=True,
            ),
            _REASON,
        ),
    ),
    Step(
        name="drop",
        verb="Drop",
        purpose="Keep services off a train, abort their promotions to production, and cancel their changes.",
        items=stopping.to_drop,
        right=("create", FREEZE_WINDOW.plural),
        questions=(_REASON,),
        usual_right=("patch", CHANGE_REQUEST.plural),
        preselects=False,
        is_dangerous=True,
    ),
    Step(
        name="rollback",
        verb="Roll back",
        purpose="Roll back what a train has brought to production.",
        items=deploying.to_roll_back,
        right=("create", PROMOTION.plural),
        questions=(_REASON, Question(name="assessment", label="What could go wrong, if a new change is needed")),
        is_dangerous=True,
    ),
)
STEPS: Final = {step.name: step for step in _STEPS}
