package org.apache.kafka.common.utils;

/** Kafka 4.4 has moved this class to {@code internals}, and the tests of 4.3 still name it here. */
public final class Exit {
    public interface Procedure extends org.apache.kafka.common.utils.internals.Exit.Procedure {}

    private Exit() {}

    public static void exit(int status) {
        org.apache.kafka.common.utils.internals.Exit.exit(status);
    }

    public static void setExitProcedure(Procedure procedure) {
        org.apache.kafka.common.utils.internals.Exit.setExitProcedure(procedure);
    }

    public static void setHaltProcedure(Procedure procedure) {
        org.apache.kafka.common.utils.internals.Exit.setHaltProcedure(procedure);
    }

    public static void resetExitProcedure() {
        org.apache.kafka.common.utils.internals.Exit.resetExitProcedure();
    }

    public static void resetHaltProcedure() {
        org.apache.kafka.common.utils.internals.Exit.resetHaltProcedure();
    }
}
