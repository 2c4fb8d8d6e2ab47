"""Writers that race on bank accounts with conditional appends. The rules are in `harness.accounts`."""
