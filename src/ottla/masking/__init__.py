"""The one mechanism that keeps secrets out of what Ottla shows and logs (docs/design/security.md#masking-secrets).

| to show | use |
|---|---|
| a setting, or a configuration | ``settings.masked_value``, ``settings.masked_settings`` |
| an error, a traceback or a log line | ``messages.Secrets``, or ``messages.without_credentials`` |
| SQL, and its syntax errors | ``statements.masked_statements``, ``statements.masked_syntax_error`` |
| a record of Connect's topics | ``records.masked_record`` |
| a response of Apache Kafka's Connect | ``connect_responses.masked_response`` |

``round_trip.restored`` puts the secrets back into a configuration that was shown. ``names`` and ``embedded`` decide
what is secret, for all of them.
"""
