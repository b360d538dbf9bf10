package dev.stator;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URI;
import java.util.Map;
import java.util.function.ObjLongConsumer;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.dynamodb.DynamoDbClient;
import software.amazon.awssdk.services.dynamodb.model.AttributeValue;
import software.amazon.dax.ClusterDaxClient;
import software.amazon.dax.Configuration;

/** The part of {@code cargo xtask bench sdks} for Java. {@code tests/src/bin/bench/sdks.rs} describes its orders. */
public final class Latency {
    private static final String TABLE = "bench";
    private static final int KEYS = 100;
    private static final String FILLING = "x".repeat(956);
    private static final AttributeValue SORT_KEY = AttributeValue.fromS("0");

    public static void main(String[] arguments) throws Exception {
        String database = arguments[0];
        String cache = arguments[1];
        Configuration dax = Configuration.builder().url("dax://" + cache).region(Region.US_EAST_1).build();
        Map<String, DynamoDbClient> clients = Map.of(
                "database", overHttp(database),
                "cache", overHttp(cache),
                "dax", ClusterDaxClient.builder().overrideConfiguration(dax).build());
        Map<String, ObjLongConsumer<DynamoDbClient>> operations = Map.of("get", Latency::get, "put", Latency::put);
        BufferedReader orders = new BufferedReader(new InputStreamReader(System.in));
        long number = 0;
        for (String order = orders.readLine(); order != null; order = orders.readLine()) {
            String[] words = order.split(" ");
            DynamoDbClient client = clients.get(words[0]);
            ObjLongConsumer<DynamoDbClient> operation = operations.get(words[1]);
            long end = System.nanoTime() + (long) (1e9 * Double.parseDouble(words[2]));
            StringBuilder latencies = new StringBuilder("latencies");
            for (long start = System.nanoTime(); start < end; start = System.nanoTime()) {
                operation.accept(client, number++);
                latencies.append(' ').append((System.nanoTime() - start) / 1000);
            }
            System.out.println(latencies);
        }
        System.exit(0);
    }

    private static DynamoDbClient overHttp(String address) {
        return DynamoDbClient.builder()
                .endpointOverride(URI.create("http://" + address))
                .region(Region.US_EAST_1)
                .build();
    }

    private static void get(DynamoDbClient client, long number) {
        var key = Map.of("pk", AttributeValue.fromS("read-" + number % KEYS), "sk", SORT_KEY);
        if (!client.getItem(get -> get.tableName(TABLE).key(key)).hasItem()) {
            throw new IllegalStateException("an item is missing");
        }
    }

    private static void put(DynamoDbClient client, long number) {
        var item = Map.of(
                "pk", AttributeValue.fromS("written-" + number % KEYS),
                "sk", SORT_KEY,
                "value", AttributeValue.fromS(number + FILLING));
        client.putItem(put -> put.tableName(TABLE).item(item));
    }
}
