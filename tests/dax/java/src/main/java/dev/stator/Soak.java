package dev.stator;

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.dynamodb.DynamoDbClient;
import software.amazon.awssdk.services.dynamodb.model.AttributeValue;
import software.amazon.awssdk.services.dynamodb.model.KeysAndAttributes;
import software.amazon.dax.ClusterDaxClient;
import software.amazon.dax.Configuration;

/** The DAX client for Java 2.x as {@code soak.py} orders it about; see {@code remote.py}. */
public final class Soak {
    private static final String TABLE = System.getenv("STATOR_TABLE");

    private final DynamoDbClient dax;

    private Soak(DynamoDbClient dax) {
        this.dax = dax;
    }

    public static void main(String[] arguments) throws Exception {
        // With its health checks, the client takes a lock after each answer that it also holds while it closes the
        // connections of a node that has left; the two wait for each other, and no call ends any more.
        Configuration configuration = Configuration.builder()
                .url(System.getenv("STATOR_DAX"))
                .region(Region.of(System.getenv("AWS_REGION")))
                .enableHealthChecks(false)
                .requestTimeoutMillis(3000)
                .build();
        Soak soak = new Soak(ClusterDaxClient.builder().overrideConfiguration(configuration).build());
        ExecutorService calls = Executors.newCachedThreadPool();
        BufferedReader orders = new BufferedReader(new InputStreamReader(System.in));
        for (String line = orders.readLine(); line != null; line = orders.readLine()) {
            String[] words = line.split(" ");
            calls.execute(() -> System.out.println(words[0] + " " + soak.answer(words)));
        }
        System.exit(0);
    }

    private String answer(String[] words) {
        try {
            return switch (words[1]) {
                case "get" -> get(key(words[2]));
                case "batch" -> batch(key(words[2]));
                case "put" -> put(words[2], AttributeValue.fromN(words[3]));
                default -> update(key(words[2]), AttributeValue.fromN(words[3]));
            };
        } catch (RuntimeException error) {
            System.err.println(error);
            return "error " + error.getClass().getSimpleName();
        }
    }

    private static Map<String, AttributeValue> key(String pk) {
        return Map.of("pk", AttributeValue.fromS(pk));
    }

    private String get(Map<String, AttributeValue> key) {
        var answer = dax.getItem(get -> get.tableName(TABLE).key(key));
        return answer.hasItem() ? answer.item().get("v").n() : "none";
    }

    private String batch(Map<String, AttributeValue> key) {
        KeysAndAttributes keys = KeysAndAttributes.builder().keys(key).build();
        var answer = dax.batchGetItem(batch -> batch.requestItems(Map.of(TABLE, keys)));
        if (!answer.unprocessedKeys().isEmpty()) {
            throw new IllegalStateException("unprocessed");
        }
        var items = answer.responses().getOrDefault(TABLE, List.of());
        return items.isEmpty() ? "none" : items.get(0).get("v").n();
    }

    private String put(String pk, AttributeValue value) {
        dax.putItem(put -> put.tableName(TABLE).item(Map.of("pk", AttributeValue.fromS(pk), "v", value)));
        return "done";
    }

    private String update(Map<String, AttributeValue> key, AttributeValue value) {
        dax.updateItem(update -> update
                .tableName(TABLE)
                .key(key)
                .updateExpression("SET v = :v")
                .conditionExpression("attribute_not_exists(pk) OR v < :v")
                .expressionAttributeValues(Map.of(":v", value)));
        return "done";
    }
}
