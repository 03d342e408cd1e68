from pathlib import Path

import pytest

from tests.tables.transcripts.transcript import Transcript
from tests.workflow.company import live


@pytest.fixture
async def story(tmp_path: Path) -> Transcript:
    """February 1, with 1.0.0 in production, and its change closed."""
    company = await live(tmp_path)
    await company.run("conrad", "change review chg-1 --role cab --outcome Successful --summary Fine")
    return Transcript(company)
