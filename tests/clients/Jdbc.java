import java.io.StringReader;
import java.math.BigDecimal;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Types;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.OffsetTime;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Objects;
import java.util.UUID;
import javax.sql.XAConnection;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.postgresql.PGConnection;
import org.postgresql.xa.PGXADataSource;

/** The JDBC driver of PostgreSQL. */
final class Jdbc {
    public static void main(String[] args) throws Exception {
        try (Connection db = DriverManager.getConnection(Checks.URL)) {
            Checks.check("types, also where results become binary", () -> types(db));
            eachType(db);
            Checks.check("batches and generated keys", () -> batches(db));
            Checks.check("transactions, savepoints and errors", () -> transactions(db));
            Checks.check("results read in parts", () -> parts(db));
            Checks.check("COPY", () -> copy(db));
            Checks.check("metadata", () -> metadata(db));
            Checks.check("XA across connections", () -> branches(db));
        }
    }

    private record Branch(int getFormatId, byte[] getGlobalTransactionId, byte[] getBranchQualifier) implements Xid {}

    private static void branches(Connection db) throws Exception {
        db.createStatement().execute("DROP TABLE IF EXISTS branches; CREATE TABLE branches (id int PRIMARY KEY)");
        PGXADataSource source = new PGXADataSource();
        source.setUrl(Checks.URL);
        for (byte id = 1; id <= 2; id++) {
            XAConnection first = source.getXAConnection();
            Xid xid = new Branch(7, new byte[] {id}, new byte[] {0});
            Connection work = first.getConnection();
            first.getXAResource().start(xid, XAResource.TMNOFLAGS);
            work.createStatement().execute("INSERT INTO branches VALUES (" + id + ")");
            first.getXAResource().end(xid, XAResource.TMSUCCESS);
            first.getXAResource().prepare(xid);
            first.close();
        }
        XAConnection second = source.getXAConnection();
        for (Xid xid : second.getXAResource().recover(XAResource.TMSTARTRSCAN)) {
            if (xid.getGlobalTransactionId()[0] == 1) {
                second.getXAResource().commit(xid, false);
            } else {
                second.getXAResource().rollback(xid);
            }
        }
        second.close();
        ResultSet rows = db.createStatement().executeQuery("SELECT array_agg(id)::text FROM branches");
        if (!rows.next() || !"{1}".equals(rows.getString(1))) {
            throw new AssertionError("the committed branches are " + rows.getString(1));
        }
        db.createStatement().execute("DROP TABLE branches");
    }

    private static void eachType(Connection db) throws Exception {
        db.createStatement().execute("SET timezone = 'UTC'; DROP TABLE IF EXISTS each_type;"
            + "DROP TYPE IF EXISTS each_mood, each_pair, each_count");
        for (String line : Files.readAllLines(Path.of("types.txt"))) {
            if (line.startsWith("CREATE")) {
                db.createStatement().execute(line);
            } else if (!line.startsWith("#")) {
                List<String> parts = List.of(line.replaceFirst("^!", "").split(" \\| "));
                String type = parts.get(0);
                List<String> texts = parts.subList(1, parts.size());
                Checks.check(type, () -> {
                    asValues(db, type, texts);
                    if (!line.startsWith("!")) {
                        inTables(db, type, texts);
                    }
                });
            }
        }
    }

    private static void asValues(Connection db, String type, List<String> texts) throws SQLException {
        String sql = "SELECT v, v::text FROM (SELECT ?::" + type + " AS v) x";
        try (PreparedStatement ask = db.prepareStatement(sql);
            PreparedStatement back = db.prepareStatement("SELECT ?::" + type + "::text")) {
            // From the sixth time on the driver asks for what it can read in binary.
            for (int time = 0; time < 6 + texts.size(); time++) {
                String text = texts.get(time % texts.size());
                ask.setObject(1, text, Types.OTHER);
                ResultSet rows = ask.executeQuery();
                rows.next();
                Checks.equal(rows.getString(2), text);
                back.setObject(1, object(rows, type));
                Checks.equal(column(back), List.of(text));
            }
            ask.setNull(1, Types.OTHER);
            Checks.equal(column(ask), Collections.singletonList(null));
        }
    }

    /** The first value, as an object that keeps all of it. */
    private static Object object(ResultSet rows, String type) throws SQLException {
        return switch (type) {
            // The driver reads no amount of a thousand or more as an object.
            case "money" -> rows.getString(1);
            case "date" -> rows.getObject(1, LocalDate.class);
            case "time" -> rows.getObject(1, LocalTime.class);
            case "timetz" -> rows.getObject(1, OffsetTime.class);
            case "timestamp" -> rows.getObject(1, LocalDateTime.class);
            case "timestamptz" -> rows.getObject(1, OffsetDateTime.class);
            default -> rows.getObject(1);
        };
    }

    private static void inTables(Connection db, String type, List<String> texts) throws SQLException {
        // The driver would go on with the statements that it prepared for the type before.
        db.createStatement().execute("DROP TABLE IF EXISTS each_type; DEALLOCATE ALL");
        String create = "CREATE TABLE each_type (k %1$s PRIMARY KEY, v %1$s UNIQUE)";
        db.createStatement().execute(create.formatted(type));
        List<String> falling = new ArrayList<>(texts);
        Collections.reverse(falling);
        try (PreparedStatement add = db.prepareStatement("INSERT INTO each_type VALUES (?, ?)")) {
            for (String text : falling) {
                add.setObject(1, text, Types.OTHER);
                add.setObject(2, text, Types.OTHER);
                add.addBatch();
            }
            add.executeBatch();
        }
        String select = "SELECT a.k::text AS t FROM each_type a";
        String grouped = select + ", each_type b GROUP BY a.k ORDER BY a.k DESC";
        Checks.equal(column(db.prepareStatement(grouped)), falling);
        for (String key : List.of("k", "v")) {
            Checks.equal(column(db.prepareStatement(select + " ORDER BY " + key)), texts);
            String sql = select + " WHERE " + key + " = ?::" + type;
            try (PreparedStatement find = db.prepareStatement(sql)) {
                for (String text : texts) {
                    find.setObject(1, text, Types.OTHER);
                    Checks.equal(column(find), List.of(text));
                }
            }
        }
    }

    private static List<String> column(PreparedStatement ask) throws SQLException {
        List<String> texts = new ArrayList<>();
        try (ResultSet rows = ask.executeQuery()) {
            while (rows.next()) {
                texts.add(rows.getString(1));
            }
        }
        return texts;
    }

    private static void types(Connection db) throws SQLException {
        Object[] values = {7, 1L << 40, 1.5, new BigDecimal("12.30"), "grün", true,
            LocalDate.of(2024, 2, 29), OffsetDateTime.parse("2024-02-29T01:02:03Z"), new UUID(1, 2)};
        String[] types = {"int", "bigint", "float8", "numeric", "text", "bool", "date", "timestamptz",
            "uuid"};
        for (int i = 0; i < values.length; i++) {
            try (PreparedStatement ask = db.prepareStatement("SELECT ?::" + types[i])) {
                // From the fifth time on the driver names its statement.
                for (int time = 0; time < 7; time++) {
                    ask.setObject(1, values[i]);
                    ResultSet rows = ask.executeQuery();
                    rows.next();
                    Checks.equal(rows.getObject(1, values[i].getClass()), values[i]);
                }
            }
        }
        try (PreparedStatement ask = db.prepareStatement("SELECT 2 = ANY (?), ?::int[]")) {
            ask.setArray(1, db.createArrayOf("int", new Integer[] {1, 2}));
            ask.setArray(2, db.createArrayOf("int", new Integer[] {1, null}));
            ResultSet rows = ask.executeQuery();
            rows.next();
            Checks.equal(rows.getBoolean(1), true);
            Checks.equal(((Integer[]) rows.getArray(2).getArray())[1], null);
        }
    }

    private static void batches(Connection db) throws SQLException {
        try (Statement make = db.createStatement()) {
            make.execute("DROP TABLE IF EXISTS jd; CREATE TABLE jd (id serial PRIMARY KEY, a int UNIQUE)");
        }
        String insert = "INSERT INTO jd (a) VALUES (?)";
        try (PreparedStatement add = db.prepareStatement(insert, Statement.RETURN_GENERATED_KEYS)) {
            for (int i = 0; i < 200; i++) {
                add.setInt(1, i);
                add.addBatch();
            }
            Checks.equal(add.executeBatch().length, 200);
            ResultSet keys = add.getGeneratedKeys();
            keys.next();
            Checks.equal(keys.getInt("id"), 1);
        }
    }

    private static void transactions(Connection db) throws SQLException {
        db.setAutoCommit(false);
        db.setTransactionIsolation(Connection.TRANSACTION_REPEATABLE_READ);
        try (Statement change = db.createStatement()) {
            change.executeUpdate("DELETE FROM jd WHERE a = 0");
            var savepoint = db.setSavepoint("one");
            try {
                change.executeUpdate("INSERT INTO jd (a) VALUES (1)");
            } catch (SQLException error) {
                Checks.equal(error.getSQLState(), "23505");
                db.rollback(savepoint);
            }
            db.commit();
            Checks.equal(change.executeUpdate("DELETE FROM jd WHERE a < 2"), 1);
            db.rollback();
        } finally {
            db.rollback();
            db.setAutoCommit(true);
        }
    }

    private static void parts(Connection db) throws SQLException {
        db.setAutoCommit(false);
        try (Statement ask = db.createStatement()) {
            ask.setFetchSize(50);
            ResultSet rows = ask.executeQuery("SELECT a FROM jd ORDER BY a");
            int seen = 0;
            while (rows.next()) {
                seen++;
            }
            Checks.equal(seen, 199);
        } finally {
            db.rollback();
            db.setAutoCommit(true);
        }
    }

    private static void copy(Connection db) throws Exception {
        var copy = db.unwrap(PGConnection.class).getCopyAPI();
        Checks.equal(copy.copyIn("COPY jd (a) FROM STDIN", new StringReader("900\n901\n")), 2L);
    }

    private static void metadata(Connection db) throws SQLException {
        var about = db.getMetaData();
        List<String> names = new ArrayList<>();
        try (ResultSet columns = about.getColumns(null, "public", "jd", "%")) {
            while (columns.next()) {
                names.add(columns.getString("COLUMN_NAME") + ":" + columns.getString("TYPE_NAME"));
            }
        }
        Checks.equal(names, List.of("id:serial", "a:int4"));
        try (ResultSet keys = about.getPrimaryKeys(null, "public", "jd")) {
            keys.next();
            Checks.equal(keys.getString("COLUMN_NAME"), "id");
        }
        try (ResultSet indexes = about.getIndexInfo(null, "public", "jd", true, false)) {
            indexes.next();
            Checks.equal(indexes.getString("INDEX_NAME"), "jd_a_key");
        }
        about.getTables(null, null, "%", new String[] {"TABLE", "VIEW"}).close();
        about.getTypeInfo().close();
        about.getImportedKeys(null, "public", "jd").close();
    }
}

/** The checks, each told about in a line of its own. */
final class Checks {
    static final String URL = "jdbc:postgresql://%s:%s/%s?user=%s".formatted(
        System.getenv("PGHOST"), System.getenv("PGPORT"), System.getenv("PGDATABASE"),
        System.getenv("PGUSER"));

    interface Check {
        void run() throws Exception;
    }

    static void check(String name, Check check) {
        try {
            check.run();
            System.out.println("ok - " + name);
        } catch (Exception | AssertionError error) {
            Throwable cause = error;
            while (cause.getCause() != null) {
                cause = cause.getCause();
            }
            String text = String.valueOf(cause.getMessage()).replaceAll("\\s+", " ");
            System.out.println("not ok - " + name + " # " + text);
        }
    }

    static void equal(Object got, Object wanted) {
        if (!Objects.equals(got, wanted)) {
            throw new AssertionError(got + " instead of " + wanted);
        }
    }
}
