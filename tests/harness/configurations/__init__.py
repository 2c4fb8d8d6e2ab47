"""Secured configurations as operators have them, moved into a directory and onto free ports.

A file in `tests/data/configurations` has a description, and then sections that begin with a line `-- NAME --`:

| section | content |
|---|---|
| `server.properties`, `server.env` | the broker's file and variables |
| `controller.properties`, `controller.env` | those of a separate controller |
| `client.properties`, `client.env` | those of a client |
| `/PATH`, or `/PATH <- STORE` | another file, or a copy of one of `stores.make_stores` |
| `scram users` | the arguments of `kafka-storage format --add-scram` |
| `refusal`, `refusal before Python 3.15` | parts of the message with which Ottla stops: setting and replacement |
| `apache needs` | what Apache Kafka's own jars lack to start it |

`{{STORE}}` stands for the text of a PEM file. Every password ends with `-secret`.
"""
