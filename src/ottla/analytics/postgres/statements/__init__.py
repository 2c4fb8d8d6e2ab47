"""The text of statements: tokens, the commands of a session, and the syntax trees and parameters of queries."""
