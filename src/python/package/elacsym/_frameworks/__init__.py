"""What the stores for Haystack and LlamaIndex share. `docs/frameworks.md` describes the rows."""
