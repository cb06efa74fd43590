import module java.sql;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.lang.reflect.Proxy;
import java.nio.charset.StandardCharsets;
import java.util.concurrent.Callable;
import org.redisson.Redisson;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/**
 * A Java service that uses Fence. Its arguments are a Redis URL, a JDBC URL, a user and a password. It reads one command
 * from each line of the standard input, and responds "ok", "stale" or an exception.
 *
 * <pre>
 * add NAME                 adds 1 to the counter
 * pause-before-claim NAME  as add, but between the lock and the claim it writes "paused" and reads a line
 * pause-after-read NAME    as add, but does so between its read and its write
 * fail NAME                as add, but then throws
 * claim NAME TOKEN HOLD    commits a claim without a lock
 * idle NAME                writes PostgreSQL's idle timeout in a fenced transaction
 * </pre>
 */
public class Peer {
    static final BufferedReader in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    static RedissonClient redisson;
    static Connection connection;

    public static void main(String[] args) throws Exception {
        Config config = new Config();
        config.useSingleServer().setAddress(args[0]).setConnectionMinimumIdleSize(1);
        redisson = Redisson.create(config);
        connection = DriverManager.getConnection(args[1], args[2], args[3]);
        System.out.println("ready");

        for (String line; (line = in.readLine()) != null; ) {
            try {
                run(line.split(" "));
                System.out.println("ok");
            } catch (Fence.StaleException _) {
                System.out.println("stale");
            } catch (Exception e) {
                System.out.println(e.toString().replace('\n', ' '));
            }
        }
        Runtime.getRuntime().halt(0);
    }

    static void run(String[] word) throws Exception {
        String name = word[1];
        Runnable proceed = () -> {};
        switch (word[0]) {
            case "add" -> Fence.run(redisson, pool(proceed), name, tx -> add(tx, proceed));
            case "pause-before-claim" -> Fence.run(redisson, pool(Peer::pause), name, tx -> add(tx, proceed));
            case "pause-after-read" -> Fence.run(redisson, pool(proceed), name, tx -> add(tx, Peer::pause));
            case "fail" -> Fence.run(redisson, pool(proceed), name, tx -> {
                add(tx, proceed);
                throw new IllegalStateException("failed");
            });
            case "claim" -> {
                connection.setAutoCommit(false);
                try {
                    Fence.claim(connection, name, Long.parseLong(word[2]), word[3]);
                } finally {
                    connection.commit();
                }
            }
            case "idle" -> Fence.run(redisson, pool(proceed), name,
                tx -> System.out.println(query(tx, "SHOW idle_in_transaction_session_timeout")));
            default -> throw new IllegalArgumentException(word[0]);
        }
    }

    /** Reads and writes in two statements, so that overlapping calls would lose an update. */
    static void add(Connection tx, Runnable afterRead) throws SQLException {
        long n = Long.parseLong(query(tx, "SELECT n FROM counter"));
        afterRead.run();
        Fence.update(tx, "UPDATE counter SET n = ?", n + 1);
    }

    static String query(Connection tx, String sql) throws SQLException {
        try (Statement statement = tx.createStatement(); ResultSet rows = statement.executeQuery(sql)) {
            rows.next();
            return rows.getString(1);
        }
    }

    static void pause() {
        System.out.println("paused");
        try {
            in.readLine();
        } catch (java.io.IOException e) {
            throw new java.io.UncheckedIOException(e);
        }
    }

    /** A pool of one connection. Like some real pools, it commits what is left when the connection is returned. */
    static DataSource pool(Runnable beforeUse) {
        Callable<Object> borrow = () -> {
            beforeUse.run();
            return Proxy.newProxyInstance(Peer.class.getClassLoader(), new Class<?>[] {Connection.class}, (_, method, args) -> {
                if (method.getName().equals("close")) {
                    connection.setAutoCommit(true);
                    return null;
                }
                return method.invoke(connection, args);
            });
        };
        return (DataSource) Proxy.newProxyInstance(Peer.class.getClassLoader(), new Class<?>[] {DataSource.class},
            (_, _, _) -> borrow.call());
    }
}
