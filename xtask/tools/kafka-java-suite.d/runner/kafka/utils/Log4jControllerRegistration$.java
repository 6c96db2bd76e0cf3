package kafka.utils;

/** Kafka 4.4 has removed this Scala object, which the older tests' helpers load and never use. */
public class Log4jControllerRegistration$ {
    public static final Log4jControllerRegistration$ MODULE$ = new Log4jControllerRegistration$();
}
