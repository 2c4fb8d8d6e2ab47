import java.math.BigDecimal;
import java.sql.*;
import java.time.*;
import java.util.*;

/** Prints what pgJDBC reads. Arguments: the URL, a table, and a query of it that ends with a condition. */
public class JdbcClient {
    public static void main(String[] arguments) throws Exception {
        String table = arguments[1];
        try (Connection connection = DriverManager.getConnection(arguments[0])) {
            DatabaseMetaData catalog = connection.getMetaData();
            String pattern = table.replace("_", catalog.getSearchStringEscape() + "_");
            print("catalogs", catalog.getCatalogs(), "TABLE_CAT");
            print("schemas", catalog.getSchemas(), "TABLE_SCHEM");
            print("tables", catalog.getTables(null, null, pattern, new String[] {"TABLE"}), "TABLE_SCHEM");
            print("columns", catalog.getColumns(null, "public", pattern, "%"), "COLUMN_NAME");
            print("scale", catalog.getColumns(null, "latest", pattern, "price"), "DECIMAL_DIGITS");
            print("keys", catalog.getPrimaryKeys(null, "public", table), "COLUMN_NAME");
            print("references", catalog.getImportedKeys(null, "public", table), "FK_NAME");
            print("indexes", catalog.getIndexInfo(null, "public", table, false, true), "INDEX_NAME");
            System.out.println("isolation " + connection.getTransactionIsolation());

            connection.setAutoCommit(false);
            String conditions = " AND price = ? AND due = ? AND placed = ? AND raw = ? AND _key = ?";
            PreparedStatement statement = connection.prepareStatement(arguments[2] + conditions);
            statement.setFetchSize(1);
            statement.setBigDecimal(1, new BigDecimal("12345678901234567890.123"));
            statement.setDate(2, java.sql.Date.valueOf("1969-12-31"));
            statement.setTimestamp(3, Timestamp.from(Instant.parse("2024-07-01T10:00:00.000005Z")));
            statement.setBytes(4, new byte[] {0, -1});
            statement.setString(5, "a");
            // The driver changes to a named statement, and then to the binary format.
            for (int run = 0; run < 3; run++) {
                ResultSet rows = statement.executeQuery();
                while (rows.next()) {
                    StringJoiner row = new StringJoiner("|");
                    for (int column = 1; column <= rows.getMetaData().getColumnCount(); column++) {
                        row.add(value(rows, column).toString());
                    }
                    System.out.println(row);
                }
            }
            connection.commit();
        }
    }

    static Object value(ResultSet rows, int column) throws SQLException {
        return switch (rows.getMetaData().getColumnTypeName(column)) {
            case "bytea" -> HexFormat.of().formatHex(rows.getBytes(column));
            case "time" -> rows.getObject(column, LocalTime.class);
            case "timestamptz" -> rows.getTimestamp(column).toInstant();
            case "_int4" -> Arrays.toString((Object[]) rows.getArray(column).getArray());
            default -> rows.getObject(column);
        };
    }

    static void print(String label, ResultSet rows, String column) throws SQLException {
        List<String> values = new ArrayList<>();
        while (rows.next()) {
            values.add(rows.getString(column));
        }
        System.out.println(label + " " + values);
    }
}
