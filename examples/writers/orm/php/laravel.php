<?php
// Places an order with Laravel's database layer, on MySQL or MariaDB: php laravel.php URL ORDER [--rollback]

use Illuminate\Database\Capsule\Manager;
use Illuminate\Support\Facades\DB;

function placeOrder(string $orderId, int $totalCents): void
{
    DB::transaction(function () use ($orderId, $totalCents) {
        DB::table('orders')->insert(['id' => $orderId, 'total_cents' => $totalCents]);
        DB::table('outbox_tasks')->insert([
            'aggregate_type' => 'Order',
            'aggregate_id' => $orderId,
            'event_type' => 'OrderCreated',
            'payload' => json_encode(['total_cents' => $totalCents]),
        ]);
    });
}

// A Laravel application has this setup already. The file is from Debian's package php-illuminate-database.
require 'Illuminate/Database/autoload.php';
$manager = new Manager();
$manager->addConnection(['url' => $argv[1], 'charset' => 'utf8mb4']);
DB::swap($manager->getDatabaseManager());

if (in_array('--rollback', array_slice($argv, 3), true)) {
    DB::beginTransaction();
    placeOrder($argv[2], 4200);
    DB::rollBack();
} else {
    placeOrder($argv[2], 4200);
}
