import jakarta.persistence.Column;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.Id;
import jakarta.persistence.PersistenceConfiguration;
import jakarta.persistence.Table;
import java.util.Map;
import java.util.UUID;
import org.hibernate.annotations.Immutable;
import org.hibernate.annotations.JdbcTypeCode;
import org.hibernate.annotations.UuidGenerator;
import org.hibernate.type.SqlTypes;

/** Places an order with Hibernate 7, on PostgreSQL or SQLite; arguments: JDBC-URL ORDER [--rollback | --change]. */
public final class HibernateWriter {
    @Entity
    @Table(name = "orders")
    static class Order {
        @Id String id;
        @Column(name = "total_cents") long totalCents;

        Order() {}

        Order(String id, long totalCents) {
            this.id = id;
            this.totalCents = totalCents;
        }
    }

    /** Only what is written. Immutable, or Hibernate updates the event in the flush that inserts it. */
    @Entity
    @Immutable
    @Table(name = "outbox_tasks")
    static class OutboxTask {
        @Id @UuidGenerator(style = UuidGenerator.Style.VERSION_7) UUID id;
        @Column(name = "aggregate_type") String aggregateType;
        @Column(name = "aggregate_id") String aggregateId;
        @Column(name = "event_type") String eventType;
        @JdbcTypeCode(SqlTypes.JSON) Map<String, Object> payload;
    }

    /** Inserts the order and tells of it, in the manager's transaction. */
    static UUID placeOrder(EntityManager manager, String orderId, long totalCents) {
        manager.persist(new Order(orderId, totalCents));
        return enqueue(manager, orderId, "OrderCreated", totalCents);
    }

    /** Updates the order and inserts its event, in the manager's transaction. */
    static UUID changeTotal(EntityManager manager, String orderId, long totalCents) {
        manager.find(Order.class, orderId).totalCents = totalCents;
        return enqueue(manager, orderId, "TotalChanged", totalCents);
    }

    static UUID enqueue(EntityManager manager, String orderId, String eventType, long totalCents) {
        var event = new OutboxTask();
        event.aggregateType = "Order";
        event.aggregateId = orderId;
        event.eventType = eventType;
        event.payload = Map.of("total_cents", totalCents);
        manager.persist(event);
        return event.id;
    }

    public static void main(String[] arguments) {
        var rollback = arguments.length > 2 && arguments[2].equals("--rollback");
        var change = arguments.length > 2 && arguments[2].equals("--change");
        var configuration = new PersistenceConfiguration("shop")
                .managedClass(Order.class)
                .managedClass(OutboxTask.class)
                .property(PersistenceConfiguration.JDBC_URL, arguments[0]);
        if (arguments[0].startsWith("jdbc:sqlite:")) {
            // Text with hyphens; else bytes, which the table refuses. The same for one id: @JdbcTypeCode(SqlTypes.VARCHAR).
            configuration.property("hibernate.type.preferred_uuid_jdbc_type", "VARCHAR");
        }
        try (var factory = configuration.createEntityManagerFactory()) {
            factory.runInTransaction(manager -> {
                var id = change ? changeTotal(manager, arguments[1], 5000) : placeOrder(manager, arguments[1], 4200);
                System.out.println("enqueued " + id);
                if (rollback) {
                    // Otherwise, Hibernate would send nothing that could be rolled back.
                    manager.flush();
                    manager.getTransaction().setRollbackOnly();
                }
            });
        }
        if (rollback) {
            System.out.println("rolled back");
        }
    }

    private HibernateWriter() {}
}
