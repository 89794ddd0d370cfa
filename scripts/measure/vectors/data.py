"""The files of embeddings."""

import os
from pathlib import Path

from ..processes import ROOT

FOLDER = Path(os.environ.get("EMBEDDINGS") or ROOT / "target/embeddings").absolute()
DIMENSIONS, QUERIES = 384, 1000
VECTOR_BYTES = 4 * DIMENSIONS
