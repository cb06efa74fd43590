import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.Lock;
import java.util.stream.Stream;
import org.redisson.Redisson;
import org.redisson.api.RFencedLock;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.client.codec.StringCodec;
import org.redisson.config.Config;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.integration.redis.util.RedisLockRegistry;
import org.springframework.integration.redis.util.RedisLockRegistry.RedisLockType;
import org.springframework.scheduling.concurrent.ThreadPoolTaskScheduler;

/**
 * Redisson, and Spring Integration's lock registry, told what to do by lines of the standard input: THREAD VERB KIND
 * NAME. Each thread does what it is told in order, and says of each command, when it is done, the monotonic time in
 * nanoseconds, its own name, and the outcome: "ok", perhaps with a number, "refused", or what went wrong.
 */
public class Peer {
    static String host;
    static int port;
    static long ttl; // of all holds, in milliseconds
    static RedissonClient redisson;
    static final Map<String, String> permits = new ConcurrentHashMap<>();

    public static void main(String[] args) throws Exception {
        host = args[0];
        port = Integer.parseInt(args[1]);
        ttl = Long.parseLong(args[2]);
        Config config = new Config();
        config.setLockWatchdogTimeout(ttl);
        config.useSingleServer().setAddress("redis://" + host + ":" + port).setConnectionMinimumIdleSize(1);
        redisson = Redisson.create(config);
        say("main", "ready");
        Map<String, ExecutorService> threads = new HashMap<>();
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            String[] word = line.split(" ");
            threads.computeIfAbsent(word[0], t -> Executors.newSingleThreadExecutor()).execute(() -> {
                try {
                    say(word[0], run(word[0], word[1], word[2], word[3]));
                } catch (Throwable e) {
                    say(word[0], e.toString().replace('\n', ' '));
                }
            });
        }
        Runtime.getRuntime().halt(0);
    }

    static void say(String thread, String what) {
        System.out.println(System.nanoTime() + " " + thread + " " + what);
    }

    static String run(String thread, String verb, String kind, String name) throws Exception {
        if (Character.isDigit(verb.charAt(0))) { // a number of milliseconds
            return "ok " + turns(thread, kind, name, Long.parseLong(verb));
        }
        if (kind.startsWith("permits:")) {
            return permit(thread + " " + name, verb, Integer.parseInt(kind.substring(8)), name);
        }
        Lock lock = lock(kind, name);
        boolean done = true;
        switch (verb) {
            case "lock" -> lock.lock();
            case "try" -> done = lock.tryLock();
            case "unlock" -> lock.unlock();
            case "force" -> done = ((RLock) lock).forceUnlock();
            default -> throw new IllegalArgumentException(verb);
        }
        return !done ? "refused" : lock instanceof RFencedLock fenced ? "ok " + fenced.getToken() : "ok";
    }

    static Lock lock(String kind, String name) {
        return switch (kind) {
            case "lock" -> redisson.getLock(name);
            case "fenced" -> redisson.getFencedLock(name);
            case "fair" -> redisson.getFairLock(name);
            case "read" -> redisson.getReadWriteLock(name).readLock();
            case "write" -> redisson.getReadWriteLock(name).writeLock();
            case "multi" -> redisson.getMultiLock(
                Stream.of(name.split("[+]")).map(redisson::getLock).toArray(RLock[]::new));
            case "spring" -> Spring.listening.obtain(name);
            case "spring-spin" -> Spring.spinning.obtain(name);
            default -> throw new IllegalArgumentException(kind);
        };
    }

    /** Redisson renews no permit, so it is taken for two TTLs. */
    static String permit(String hold, String verb, int limit, String name) throws Exception {
        var pool = redisson.getPermitExpirableSemaphore(name);
        pool.trySetPermits(limit);
        if (verb.equals("unlock")) {
            pool.release(permits.remove(hold));
            return "ok";
        }
        String id = verb.equals("lock") ? pool.acquire(2 * ttl, TimeUnit.MILLISECONDS)
                : pool.tryAcquire(0, 2 * ttl, TimeUnit.MILLISECONDS);
        if (id == null) {
            return "refused";
        }
        permits.put(hold, id);
        return "ok";
    }

    /** Takes turns for a time. In each it reads a counter and writes it back: two at once would lose a count. */
    static long turns(String thread, String kind, String name, long millis) throws Exception {
        var counter = redisson.<String>getBucket("counter:" + name, StringCodec.INSTANCE);
        long turns = 0;
        for (long end = System.nanoTime() + millis * 1_000_000; System.nanoTime() < end; turns++) {
            run(thread, "lock", kind, name);
            try {
                String n = counter.get();
                Thread.sleep(1);
                counter.set(Long.toString(n == null ? 1 : Long.parseLong(n) + 1));
            } finally {
                run(thread, "unlock", kind, name);
            }
        }
        return turns;
    }

    /** Both kinds of registry, made when the first of their locks is. */
    static class Spring {
        static final LettuceConnectionFactory connections = new LettuceConnectionFactory(host, port);
        static final ThreadPoolTaskScheduler renewal = new ThreadPoolTaskScheduler();

        static {
            connections.afterPropertiesSet();
            connections.start();
            renewal.initialize();
        }

        static final RedisLockRegistry listening = registry(RedisLockType.PUB_SUB_LOCK);
        static final RedisLockRegistry spinning = registry(RedisLockType.SPIN_LOCK);

        static RedisLockRegistry registry(RedisLockType type) {
            var registry = new RedisLockRegistry(connections, "registry", Duration.ofMillis(ttl));
            registry.setRedisLockType(type);
            registry.setRenewalTaskScheduler(renewal);
            return registry;
        }
    }
}
