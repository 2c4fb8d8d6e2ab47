"""The error of the cut."""


class CutError(Exception):
    """The backup has no consistent state for the moment. ``fix`` says what to do instead."""

    def __init__(self, message: str, fix: str) -> None:
        super().__init__(message)
        self.fix = fix


class UndecidedError(CutError):
    """The markers of some producers fit none of their decisions, so that any cut may split a transaction."""

    def __init__(self, message: str, fix: str, producer_ids: list[int]) -> None:
        super().__init__(message, fix)
        self.producer_ids = producer_ids
