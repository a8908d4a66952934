// Prints samples.tsv with Kafka's own serializers. Each line has a format, the bytes in hex, and the value that was
// serialized. With kafka-clients, kafka-streams and slf4j-api in libs: java -cp 'libs/*' Samples.java >samples.tsv
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.kstream.internals.*;

public class Samples {
    static <T> void print(String format, Serializer<T> serializer, T value, String text) {
        System.out.println(format + "\t" + HexFormat.of().formatHex(serializer.serialize("t", value)) + "\t" + text);
    }

    @SafeVarargs
    static <T> void each(String format, Serializer<T> serializer, T... values) {
        for (T value : values) {
            print(format, serializer, value, value.toString().replace(", ", ","));
        }
    }

    public static void main(String[] args) {
        UUID id = UUID.fromString("123e4567-e89b-12d3-a456-426614174000");
        each("string", new StringSerializer(), "ann");
        each("uuid", new UUIDSerializer(), id);
        each("boolean", new BooleanSerializer(), true, false);
        each("short", new ShortSerializer(), (short) 7, Short.MIN_VALUE);
        each("int", new IntegerSerializer(), 0, -1, 4711, Integer.MAX_VALUE, Integer.MIN_VALUE);
        each("long", new LongSerializer(), 0L, -1L, 4711L, Long.MAX_VALUE, Long.MIN_VALUE);
        each("float", new FloatSerializer(), 0.1f, -19.99f, Float.NaN, Float.NEGATIVE_INFINITY);
        each("double", new DoubleSerializer(), 0.1, -1234567.89, Double.NaN, Double.POSITIVE_INFINITY);
        print("double", new DoubleSerializer(), 1e300, "1e+300");
        print("bytes", new ByteArraySerializer(), new byte[] {0, -1}, "00ff");
        print("bytes", new ByteBufferSerializer(), ByteBuffer.wrap(new byte[] {65}), "41");
        print("bytes", new BytesSerializer(), Bytes.wrap(new byte[] {1, 2}), "0102");
        each("list:short", new ListSerializer<>(new ShortSerializer()), List.of((short) 1));
        each("list:int", new ListSerializer<>(new IntegerSerializer()), List.of(), Arrays.asList(null, 1, null, -2));
        each("list:long", new ListSerializer<>(new LongSerializer()), List.of(1L, 2L));
        each("list:float", new ListSerializer<>(new FloatSerializer()), List.of(1.5f));
        each("list:boolean", new ListSerializer<>(new BooleanSerializer()), Arrays.asList(true, null));
        print("list:double", new ListSerializer<>(new DoubleSerializer()), List.of(1.5, Double.NaN), "[1.5,\"NaN\"]");
        print("list:uuid", new ListSerializer<>(new UUIDSerializer()), Arrays.asList(id, null), "[\"" + id + "\",null]");
        print("list:string", new ListSerializer<>(new StringSerializer()), Arrays.asList("a&\"", null, ""), "[\"a&\\\"\",null,\"\"]");
        long noon = 1769860800000L;
        print("time-windowed:string", new TimeWindowedSerializer<>(new StringSerializer()),
            new Windowed<>("ann", new TimeWindow(noon, noon + 60000)), "{\"key\":\"ann\",\"start\":\"2026-01-31T12:00:00.000Z\"}");
        print("session-windowed:long", new SessionWindowedSerializer<>(new LongSerializer()),
            new Windowed<>(7L, new SessionWindow(noon, noon + 1500)),
            "{\"key\":7,\"start\":\"2026-01-31T12:00:00.000Z\",\"end\":\"2026-01-31T12:00:01.500Z\"}");
    }
}
