import java.io.IOException;
import java.io.Serial;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.stream.IntStream;

import io.github.steladb.client.ConflictException;
import io.github.steladb.client.Event;
import io.github.steladb.client.EventStream;
import io.github.steladb.client.Expected;
import io.github.steladb.client.StelaClient;
import io.github.steladb.client.StoredEvent;
import io.github.steladb.client.Topic;

/**
 * Moves money between a few accounts with 16 threads. It prints a line when it is under way, and goes on until a while
 * after its standard input has ended. It then prints the ids of the confirmed transfers.
 */
final class Bank {
    private static final int ACCOUNTS = 4;
    private static final int THREADS = 16;
    private static final int TRANSFERS_PER_PHASE = 60;

    record Moved(String transfer, long amount) {}

    private static final class NoFunds extends RuntimeException {
        @Serial
        private static final long serialVersionUID = 1;
    }

    private final Topic<Moved> ledger;
    private final Set<String> confirmed = ConcurrentHashMap.newKeySet();
    private final Semaphore progress = new Semaphore(0);
    private volatile boolean isOver;

    private Bank(Topic<Moved> ledger) {
        this.ledger = ledger;
    }

    public static void main(String[] nodes) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            System.exit(1);
        });
        try (StelaClient client = StelaClient.builder().nodes(nodes).timeout(Duration.ofMinutes(1)).build()) {
            new Bank(client.topic("bank", Moved.class)).run();
        }
    }

    private void run() throws IOException, InterruptedException {
        for (int account = 0; account < ACCOUNTS; account++) {
            ledger.stream("account-" + account).append(Expected.NONE, Event.of(new Moved("opening", 100)));
        }
        List<Thread> tellers = IntStream.range(0, THREADS).mapToObj(teller -> new Thread(() -> work(teller))).toList();
        tellers.forEach(Thread::start);
        progress.acquire(TRANSFERS_PER_PHASE);
        System.out.println("running");
        System.in.readAllBytes();
        progress.drainPermits();
        progress.acquire(TRANSFERS_PER_PHASE);
        isOver = true;
        for (Thread teller : tellers) {
            teller.join();
        }
        confirmed.forEach(System.out::println);
    }

    private void work(int teller) {
        Random random = new Random(teller);
        for (int n = 0; !isOver; n++) {
            int account = random.nextInt(ACCOUNTS);
            EventStream<Moved> from = ledger.stream("account-" + account);
            EventStream<Moved> to = ledger.stream("account-" + (account + random.nextInt(1, ACCOUNTS)) % ACCOUNTS);
            Moved credit = new Moved(teller + "-" + n, random.nextInt(1, 60));
            if (teller % 2 == 0 ? transferWithCommands(from, to, credit) : transferAtomically(from, to, credit)) {
                confirmed.add(credit.transfer());
                progress.release();
            }
        }
    }

    private boolean transferWithCommands(EventStream<Moved> from, EventStream<Moved> to, Moved credit) {
        try {
            from.handle(credit.transfer(), history -> List.of(debit(history, credit)));
        } catch (NoFunds e) {
            return false;
        }
        to.handle(credit.transfer(), history -> List.of(Event.of(credit)));
        return true;
    }

    private boolean transferAtomically(EventStream<Moved> from, EventStream<Moved> to, Moved credit) {
        List<StoredEvent<Moved>> history = from.read().toList();
        try {
            List<Event> events = List.of(debit(history, credit).withKey(from.key()), Event.of(credit).withKey(to.key()));
            ledger.append(events, Map.of(from.key(), Expected.version(history.size() - 1)));
            return true;
        } catch (NoFunds | ConflictException e) {
            return false;
        }
    }

    private static Event debit(List<StoredEvent<Moved>> history, Moved credit) {
        if (history.stream().mapToLong(event -> event.data().amount()).sum() < credit.amount()) {
            throw new NoFunds();
        }
        return Event.of(new Moved(credit.transfer(), -credit.amount()));
    }
}
