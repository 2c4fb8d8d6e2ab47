"""The transaction coordinator: producer ids, transaction markers and verification."""
