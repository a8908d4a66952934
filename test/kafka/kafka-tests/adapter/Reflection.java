package adapter;

import java.lang.reflect.Field;

/** Reads what Kafka's test harnesses keep private. */
final class Reflection {
    private Reflection() {
    }

    /** Returns a field that the object's own class declares. */
    @SuppressWarnings("unchecked")
    static <T> T field(Object object, String name) {
        try {
            Field field = object.getClass().getDeclaredField(name);
            field.setAccessible(true);
            return (T) field.get(object);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
    }
}
