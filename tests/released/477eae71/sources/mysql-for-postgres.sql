/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_reader` (
  `one` tinyint(4) NOT NULL,
  `version` int(11) NOT NULL DEFAULT 1,
  `min_version` int(11) NOT NULL DEFAULT 1,
  `token` bigint(20) NOT NULL DEFAULT 0,
  `holder` varchar(255) DEFAULT NULL,
  `lease_until` datetime(6) NOT NULL DEFAULT '2000-01-01 00:00:00.000000',
  PRIMARY KEY (`one`)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_reader` VALUES (1,1,1,4978326742910853828,'mysql-reader#355e41c0','2027-01-05 06:10:38.432085');
/*!40101 SET @saved_cs_client     = @@character_set_client */;
/*!40101 SET character_set_client = utf8mb4 */;
CREATE TABLE `outbox_tasks` (
  `seq` bigint(20) NOT NULL AUTO_INCREMENT,
  `id` varchar(37) DEFAULT NULL,
  `idempotency_key` varchar(1025) DEFAULT NULL,
  `queue` varchar(129) DEFAULT 'default',
  `aggregate_type` varchar(256) NOT NULL,
  `aggregate_id` varchar(1025) NOT NULL,
  `event_type` varchar(256) DEFAULT NULL,
  `content_type` varchar(256) DEFAULT NULL,
  `destination` varchar(1025) DEFAULT NULL,
  `headers` mediumtext DEFAULT NULL,
  `payload` longblob DEFAULT NULL,
  `delay_seconds` bigint(20) DEFAULT NULL,
  `priority` bigint(20) DEFAULT 0,
  `max_retries` bigint(20) DEFAULT NULL,
  `inserted_us` bigint(20) NOT NULL DEFAULT (timestampdiff(MICROSECOND,'1970-01-01',utc_timestamp(6))),
  `held` tinyint(1) NOT NULL DEFAULT 0,
  PRIMARY KEY (`seq`),
  KEY `outbox_order` (`held`,`seq`)
) ENGINE=InnoDB AUTO_INCREMENT=12 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_bin;
/*!40101 SET character_set_client = @saved_cs_client */;
INSERT INTO `outbox_tasks` VALUES (1,NULL,NULL,'mysql-events','Order','delivered','source-delivered',NULL,NULL,NULL,'{\"state\": \"source-delivered\"}',NULL,0,NULL,1799129422897574,1);
INSERT INTO `outbox_tasks` VALUES (2,NULL,NULL,'mysql-events','Order','dead','source-dead',NULL,NULL,NULL,'{\"state\": \"source-dead\"}',NULL,0,NULL,1799129422910733,1);
INSERT INTO `outbox_tasks` VALUES (3,NULL,NULL,'mysql-events','Order','dead','behind-dead',NULL,NULL,NULL,'{\"state\": \"behind-dead\"}',NULL,0,NULL,1799129422924810,1);
INSERT INTO `outbox_tasks` VALUES (4,NULL,NULL,'mysql-events','Order','retrying','source-retrying',NULL,NULL,NULL,'{\"state\": \"source-retrying\"}',NULL,0,NULL,1799129422938610,1);
INSERT INTO `outbox_tasks` VALUES (5,NULL,NULL,'mysql-events','Order','delayed','source-delayed',NULL,NULL,NULL,'{\"state\": \"source-delayed\"}',3600,0,NULL,1799129422947626,1);
INSERT INTO `outbox_tasks` VALUES (6,NULL,NULL,'mysql-events','Order','invalid','source-invalid',NULL,NULL,'tenant=acme','{\"state\": \"source-invalid\"}',NULL,0,NULL,1799129422962840,1);
INSERT INTO `outbox_tasks` VALUES (7,NULL,NULL,'mysql-fan-out','Order','fanned-out','fanned-out',NULL,NULL,NULL,'{\"state\": \"fanned-out\"}',NULL,0,NULL,1799129422972188,1);
INSERT INTO `outbox_tasks` VALUES (8,'0194f3a0-5c00-7000-8000-000000000001',NULL,'mysql-paused','Order','paused','paused-1',NULL,NULL,NULL,'{\"state\": \"paused-1\"}',NULL,0,NULL,1799129422985568,1);
INSERT INTO `outbox_tasks` VALUES (9,NULL,'order-2','mysql-paused','Order','paused','paused-2',NULL,NULL,NULL,'{\"state\": \"paused-2\"}',NULL,0,NULL,1799129423002577,1);
INSERT INTO `outbox_tasks` VALUES (10,NULL,NULL,'mysql-paused','Order','paused','last-batch',NULL,NULL,NULL,'{\"state\": \"last-batch\"}',NULL,0,NULL,1799129423369825,0);
INSERT INTO `outbox_tasks` VALUES (11,NULL,NULL,'mysql-paused','Order','paused','unmarked',NULL,NULL,NULL,'{\"state\": \"unmarked\"}',NULL,0,NULL,1799129425134408,0);
