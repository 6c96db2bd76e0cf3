package org.apache.kafka.common.utils;

/** Kafka 4.4 has moved this class to {@code internals}, and the tests of 4.3 still name it here. */
public final class KafkaThread extends org.apache.kafka.common.utils.internals.KafkaThread {
    private KafkaThread(String name, Runnable work) {
        super(name, work, false);
    }

    public static KafkaThread nonDaemon(String name, Runnable work) {
        return new KafkaThread(name, work);
    }
}
