package org.apache.kafka.common.utils;

/** Kafka 4.4 has moved this class, and the older tests use it under this name. */
public class Exit extends org.apache.kafka.common.utils.internals.Exit {
    public interface Procedure extends org.apache.kafka.common.utils.internals.Exit.Procedure { }

    public static void setExitProcedure(Procedure procedure) {
        org.apache.kafka.common.utils.internals.Exit.setExitProcedure(procedure);
    }

    public static void setHaltProcedure(Procedure procedure) {
        org.apache.kafka.common.utils.internals.Exit.setHaltProcedure(procedure);
    }
}
