import jakarta.persistence.Column;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.PersistenceConfiguration;
import jakarta.persistence.Table;
import java.util.Map;
import org.hibernate.annotations.Immutable;
import org.hibernate.annotations.JdbcTypeCode;
import org.hibernate.type.SqlTypes;

/** Changes an order with Hibernate 7, on MySQL or MariaDB; arguments: JDBC-URL ORDER. */
public final class HibernateMySqlWriter {
    @Entity
    @Table(name = "orders")
    static class Order {
        @Id String id;
        @Column(name = "total_cents") long totalCents;
    }

    @Entity
    @Immutable
    @Table(name = "outbox_tasks")
    static class OutboxTask {
        @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Long seq;
        @Column(name = "aggregate_type") String aggregateType;
        @Column(name = "aggregate_id") String aggregateId;
        @Column(name = "event_type") String eventType;
        @JdbcTypeCode(SqlTypes.JSON) Map<String, Object> payload;

        OutboxTask() {}

        OutboxTask(String aggregateType, String aggregateId, String eventType, Map<String, Object> payload) {
            this.aggregateType = aggregateType;
            this.aggregateId = aggregateId;
            this.eventType = eventType;
            this.payload = payload;
        }
    }

    static void changeTotal(EntityManager manager, String orderId, long totalCents) {
        manager.find(Order.class, orderId).totalCents = totalCents;
        manager.flush(); // The UPDATE locks the order before the event is inserted.
        manager.persist(new OutboxTask("Order", orderId, "TotalChanged", Map.of("total_cents", totalCents)));
    }

    public static void main(String[] arguments) {
        var configuration = new PersistenceConfiguration("shop")
                .managedClass(Order.class)
                .managedClass(OutboxTask.class)
                .property(PersistenceConfiguration.JDBC_URL, arguments[0]);
        try (var factory = configuration.createEntityManagerFactory()) {
            factory.runInTransaction(manager -> changeTotal(manager, arguments[1], 5000));
        }
    }

    private HibernateMySqlWriter() {}
}
