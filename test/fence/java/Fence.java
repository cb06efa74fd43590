import module java.sql;
import java.nio.charset.StandardCharsets;
import java.util.UUID;
import org.redisson.api.RedissonClient;

/** The counterpart of fence.Do, for PostgreSQL, MySQL and MariaDB. */
public class Fence {
    public interface Work { void run(Connection tx) throws SQLException; }

    public static class StaleException extends SQLException {
        StaleException(String name, long token) { super(name + ": stale token " + token); }
    }

    public static void run(RedissonClient redisson, DataSource pool, String name, Work work) throws SQLException {
        var lock = redisson.getFencedLock(name);
        long token = lock.lockAndGetToken(); // not getToken(), which can return that of a later holder
        String hold = UUID.randomUUID().toString(); // tells two holders of one token apart
        try (Connection tx = pool.getConnection()) {
            tx.setAutoCommit(false);
            try {
                claim(tx, name, token, hold); // before the first read
                work.run(tx);
                tx.commit();
            } catch (Throwable e) {
                tx.rollback();
                throw e;
            }
        } finally {
            try {
                lock.unlock();
            } catch (RuntimeException _) { // A lost lock does not change the outcome of the transaction.
            }
        }
    }

    static void claim(Connection tx, String name, long token, String hold) throws SQLException {
        Object resource = name;
        String set = "token = ?, hold = ?";
        if (tx.getMetaData().getDatabaseProductName().equals("PostgreSQL")) {
            update(tx, "SET LOCAL idle_in_transaction_session_timeout = '1min'");
            update(tx, "INSERT INTO pawl_fence (resource, token, hold, shared) VALUES (?, 0, '', 0)"
                + " ON CONFLICT DO NOTHING", resource);
        } else {
            resource = name.getBytes(StandardCharsets.UTF_8); // whatever the connection's character set
            set += ", claims = claims + 1"; // Go detects an outdated snapshot by this column.
            update(tx, "INSERT INTO pawl_fence (resource, token, hold, shared, claims) VALUES (?, 0, '', 0, 0)"
                + " ON DUPLICATE KEY UPDATE resource = resource", resource);
        }
        int rows = update(tx, "UPDATE pawl_fence SET " + set
            + " WHERE resource = ? AND shared <= ? AND (token < ? OR token = ? AND hold = ?)",
            token, hold, resource, token, token, token, hold);
        if (rows == 0) throw new StaleException(name, token);
    }

    static int update(Connection tx, String sql, Object... values) throws SQLException {
        try (PreparedStatement statement = tx.prepareStatement(sql)) {
            for (int i = 0; i < values.length; i++) statement.setObject(i + 1, values[i]);
            return statement.executeUpdate();
        }
    }
}
