package dev.stator;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.PrintStream;
import java.time.Duration;
import java.util.Map;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.utils.Utils;

/**
 * Prints all messages of a topic, one a line, with tabs between: the partition, the partition that Kafka's own producer
 * would choose for the key, the key, and the value. The arguments are the broker and the topic.
 */
public final class ReadTopic {
  public static void main(String[] arguments) {
    Map<String, Object> settings = Map.of("bootstrap.servers", arguments[0]);
    var out = new PrintStream(System.out, true, UTF_8);
    var bytes = new ByteArrayDeserializer();
    try (var consumer = new KafkaConsumer<>(settings, bytes, bytes)) {
      var partitions =
          consumer.partitionsFor(arguments[1]).stream().map(each -> new TopicPartition(each.topic(), each.partition())).toList();
      consumer.assign(partitions);
      consumer.seekToBeginning(partitions);
      var ends = consumer.endOffsets(partitions);
      while (partitions.stream().anyMatch(partition -> consumer.position(partition) < ends.get(partition))) {
        for (var message : consumer.poll(Duration.ofSeconds(1))) {
          int expected = Utils.toPositive(Utils.murmur2(message.key())) % partitions.size();
          out.println(
              message.partition() + "\t" + expected + "\t" + new String(message.key(), UTF_8) + "\t" + new String(message.value(), UTF_8));
        }
      }
    }
  }
}
