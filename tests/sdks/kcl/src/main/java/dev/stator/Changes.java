package dev.stator;

import com.amazonaws.services.dynamodbv2.streamsadapter.AmazonDynamoDBStreamsAdapterClient;
import com.amazonaws.services.dynamodbv2.streamsadapter.StreamsSchedulerFactory;
import com.amazonaws.services.dynamodbv2.streamsadapter.polling.DynamoDBStreamsPollingConfig;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.logging.Level;
import java.util.logging.Logger;
import software.amazon.awssdk.auth.credentials.DefaultCredentialsProvider;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.regions.providers.DefaultAwsRegionProviderChain;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbClient;
import software.amazon.awssdk.services.dynamodb.model.AttributeValue;
import software.amazon.awssdk.services.dynamodb.model.BillingMode;
import software.amazon.awssdk.services.dynamodb.model.KeyType;
import software.amazon.awssdk.services.dynamodb.model.ScalarAttributeType;
import software.amazon.awssdk.services.dynamodb.model.StreamViewType;
import software.amazon.kinesis.common.ConfigsBuilder;
import software.amazon.kinesis.common.InitialPositionInStream;
import software.amazon.kinesis.common.InitialPositionInStreamExtended;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.metrics.NullMetricsFactory;

/**
 * The Kinesis Client Library, with the adapter for DynamoDB Streams, against the endpoint in AWS_ENDPOINT_URL: see
 * docs/internals/long-tests.md. The only argument is the number of seconds over which the writes are spread, 0 by default.
 * Do not run it through a cache. The library scans its own tables for changes, which a cache may hide for minutes.
 */
public final class Changes {
    private static final String TABLE = "sdk-kcl-" + ProcessHandle.current().pid();
    private static final Duration DEADLINE = Duration.ofSeconds(180);
    private static final Duration SHUTDOWN = Duration.ofSeconds(30);
    private static final int SHOWN = 20;

    public static void main(String[] arguments) throws InterruptedException {
        // The library warns of settings that the adapter corrects by itself. -Dlog=INFO shows more.
        Logger.getLogger("").setLevel(Level.parse(System.getProperty("log", "SEVERE")));
        long seconds = arguments.length == 0 ? 0 : Long.parseLong(arguments[0]);
        Journal journal = new Journal();
        List<String> faults = new ArrayList<>();
        FutureTask<Void> run = new FutureTask<>(() -> run(journal, Duration.ofSeconds(seconds)));
        new Thread(run, "writer").start();
        try {
            run.get(DEADLINE.toSeconds(), TimeUnit.SECONDS);
        } catch (TimeoutException late) {
            faults.add("not done after " + DEADLINE.toSeconds() + " s");
        } catch (ExecutionException error) {
            faults.add(error.getCause().toString());
        }
        faults.addAll(journal.faults());
        faults.stream().limit(SHOWN).forEach(System.out::println);
        System.out.println("KCL: " + journal + ", " + faults.size() + " faults");
        // The library's threads would keep the process alive.
        System.exit(faults.isEmpty() ? 0 : 1);
    }

    private static Void run(Journal journal, Duration spread) throws Exception {
        try (DynamoDbClient client = DynamoDbClient.create()) {
            Scheduler worker = worker(createTable(client), journal);
            new Thread(worker, "worker").start();
            for (Journal.Change change : journal.planned()) {
                write(client, change);
                Thread.sleep(spread.toMillis() / journal.planned().size());
            }
            journal.awaitAll();
            worker.startGracefulShutdown().get(SHUTDOWN.toSeconds(), TimeUnit.SECONDS);
            // The names of the library's own tables begin with this one.
            List<String> tables = client.listTablesPaginator().tableNames().stream()
                    .filter(name -> name.equals(TABLE) || name.startsWith(TABLE + "-"))
                    .toList();
            tables.forEach(name -> client.deleteTable(table -> table.tableName(name)));
        }
        return null;
    }

    private static String createTable(DynamoDbClient client) {
        client.createTable(table -> table
                .tableName(TABLE)
                .billingMode(BillingMode.PAY_PER_REQUEST)
                .attributeDefinitions(key -> key.attributeName("key").attributeType(ScalarAttributeType.S))
                .keySchema(key -> key.attributeName("key").keyType(KeyType.HASH))
                .streamSpecification(
                        stream -> stream.streamEnabled(true).streamViewType(StreamViewType.NEW_AND_OLD_IMAGES)));
        return client.waiter()
                .waitUntilTableExists(request -> request.tableName(TABLE))
                .matched()
                .response()
                .orElseThrow()
                .table()
                .latestStreamArn();
    }

    private static Scheduler worker(String stream, Journal journal) {
        Region region = DefaultAwsRegionProviderChain.builder().build().getRegion();
        var streams = new AmazonDynamoDBStreamsAdapterClient(DefaultCredentialsProvider.create(), region);
        var start = InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        ConfigsBuilder configs = new ConfigsBuilder(
                StreamsSchedulerFactory.createSingleStreamTracker(stream, start),
                TABLE + "-leases",
                streams,
                DynamoDbAsyncClient.create(),
                CloudWatchAsyncClient.create(),
                "worker",
                () -> new Processor(journal));
        // With the usual intervals two minutes pass before the first record is read.
        var leases = configs.leaseManagementConfig().shardSyncIntervalMillis(0).leaseAssignmentIntervalMillis(2000L);
        // Otherwise the library would ask a metadata service that only Amazon's machines have.
        leases.workerUtilizationAwareAssignmentConfig().disableWorkerMetrics(true);
        return StreamsSchedulerFactory.createScheduler(
                configs.checkpointConfig(),
                configs.coordinatorConfig(),
                leases,
                configs.lifecycleConfig(),
                configs.metricsConfig().metricsFactory(new NullMetricsFactory()),
                configs.processorConfig(),
                configs.retrievalConfig().retrievalSpecificConfig(new DynamoDBStreamsPollingConfig(streams)),
                streams);
    }

    private static void write(DynamoDbClient client, Journal.Change change) {
        Map<String, AttributeValue> key = Map.of("key", AttributeValue.fromS(change.key()));
        AttributeValue number = AttributeValue.fromN(String.valueOf(change.after()));
        switch (change.kind()) {
            case INSERT -> client.putItem(put -> put.tableName(TABLE)
                    .item(Map.of("key", AttributeValue.fromS(change.key()), "number", number)));
            case REMOVE -> client.deleteItem(delete -> delete.tableName(TABLE).key(key));
            default -> client.updateItem(update -> update.tableName(TABLE)
                    .key(key)
                    .updateExpression("SET #n = :n")
                    .expressionAttributeNames(Map.of("#n", "number"))
                    .expressionAttributeValues(Map.of(":n", number)));
        }
    }
}
