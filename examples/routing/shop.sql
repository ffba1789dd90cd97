-- Acme wants all events, and Globex only payments. Generate a random secret for each real endpoint.
INSERT INTO outbox_endpoints (id, queue, tenant, url, secret, event_types) VALUES
  ('acme-1', 'customers', 'acme', 'http://127.0.0.1:8101/hook', 'whsec_ZXhhbXBsZSBzZWNyZXQgb2YgYWNtZS4u', NULL),
  ('globex-1', 'customers', 'globex', 'http://127.0.0.1:8102/hook', 'whsec_ZXhhbXBsZSBzZWNyZXQgb2YgZ2xvYmV4', '["OrderPaid"]');

-- Each customer places an order and pays it. An application writes each event in the transaction that changes the order.
INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, payload, headers) VALUES
  ('Order', '101', 'OrderCreated', '{"type": "OrderCreated", "order": 101}', '{"tenant": "acme"}'),
  ('Order', '102', 'OrderCreated', '{"type": "OrderCreated", "order": 102}', '{"tenant": "globex"}'),
  ('Order', '101', 'OrderPaid', '{"type": "OrderPaid", "order": 101}', '{"tenant": "acme"}'),
  ('Order', '102', 'OrderPaid', '{"type": "OrderPaid", "order": 102}', '{"tenant": "globex"}');
