import com.fasterxml.jackson.databind.ObjectMapper;
import java.net.InetSocketAddress;
import java.nio.ByteBuffer;
import java.util.*;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.*;
import org.apache.iceberg.catalog.TableIdentifier;
import org.apache.iceberg.data.*;
import org.apache.iceberg.data.Record;
import org.apache.iceberg.deletes.PositionDelete;
import org.apache.iceberg.encryption.*;
import org.apache.iceberg.hadoop.HadoopTables;
import org.apache.iceberg.jdbc.JdbcCatalog;
import org.apache.iceberg.rest.*;
import org.apache.iceberg.types.Types;
import org.apache.iceberg.util.ByteBuffers;
import org.eclipse.jetty.ee11.servlet.*;
import org.eclipse.jetty.server.Server;

/**
 * Serves Iceberg's own REST catalog on the loopback interface, and reads and maintains tables with its Java library.
 *
 * <p>The arguments are a port, which may be 0, an SQLite file, and the URL of an S3 server. That server has the bucket
 * "tests", the access key "key" and the secret "secret". The first line of output is the catalog's URL. Each line of
 * input has a command and a table's name or absolute path, and gets a line of JSON. The program ends with its input.
 */
public class Lake {
  public static void main(String[] args) throws Exception {
    var catalog = new JdbcCatalog();
    catalog.initialize("lake", Map.of(
        "uri", "jdbc:sqlite:" + args[1], "clients", "1", "jdbc.strict-mode", "true",
        "warehouse", "s3://tests/lake", "io-impl", "org.apache.iceberg.aws.s3.S3FileIO",
        "s3.endpoint", args[2], "s3.path-style-access", "true", "client.region", "us-east-1",
        "s3.access-key-id", "key", "s3.secret-access-key", "secret"));
    var routes = new ServletContextHandler();
    routes.addServlet(new ServletHolder(new RESTCatalogServlet(new RESTCatalogAdapter(catalog))), "/*");
    var server = new Server(new InetSocketAddress("127.0.0.1", Integer.parseInt(args[0])));
    server.setHandler(routes);
    server.start();
    System.out.println(server.getURI());

    var json = new ObjectMapper();
    for (var input = new Scanner(System.in); input.hasNext(); ) {
      String command = input.next();
      String name = input.nextLine().strip();
      try {
        Table table = name.startsWith("/") ? new HadoopTables(new Configuration()).load(name) : catalog.loadTable(TableIdentifier.parse(name));
        System.out.println(json.writeValueAsString(Map.of("rows", plain(run(command, table)))));
      } catch (Exception | LinkageError e) {
        e.printStackTrace();
        System.out.println(json.writeValueAsString(Map.of("error", e.toString())));
      }
    }
    System.exit(0);
  }

  static List<Record> run(String command, Table table) throws Exception {
    switch (command) {
      case "read" -> { return read(IcebergGenerics.read(table)); }
      case "read-tag" -> { return read(IcebergGenerics.read(table).useSnapshot(table.snapshot("kept").snapshotId())); }
      case "read-appended" -> { return read(IcebergGenerics.read(table).appendsAfter(table.currentSnapshot().parentId())); }
      case "tag" -> table.manageSnapshots().createTag("kept", table.currentSnapshot().snapshotId()).commit();
      case "roll-back" -> table.manageSnapshots().rollbackTo(table.currentSnapshot().parentId()).commit();
      case "rewrite-manifests" -> table.rewriteManifests().clusterBy(file -> "all").commit();
      case "expire" -> table.expireSnapshots().expireOlderThan(Long.MAX_VALUE).commit();
      case "keep-no-history" -> table.updateProperties().set(TableProperties.MAX_SNAPSHOT_AGE_MS, "1").commit();
      case "add-column" -> table.updateSchema().addColumn("remark", Types.StringType.get()).commit();
      case "compact" -> compact(table);
      case "delete-first-rows" -> deleteFirstRows(table);
      case "delete-unwanted" -> deleteUnwanted(table);
      default -> throw new IllegalArgumentException("unknown command " + command);
    }
    return List.of();
  }

  static List<Record> read(IcebergGenerics.ScanBuilder scan) throws Exception {
    var all = new ArrayList<Record>();
    try (var rows = scan.build()) {
      rows.forEach(all::add);
    }
    return all;
  }

  /** Replaces all data files with one. */
  static void compact(Table table) throws Exception {
    var writer = writers(table).build().newDataWriter(newFile(table), table.spec(), null);
    try (writer) {
      writer.write(read(IcebergGenerics.read(table)));
    }
    var rewrite = table.newRewrite().validateFromSnapshot(table.currentSnapshot().snapshotId());
    table.newScan().planFiles().forEach(task -> rewrite.deleteFile(task.file()));
    rewrite.addFile(writer.toDataFile()).commit();
  }

  /** Deletes the first row of each data file, with position deletes. */
  static void deleteFirstRows(Table table) throws Exception {
    var delta = table.newRowDelta();
    for (var task : table.newScan().planFiles()) {
      var writer = writers(table).build().newPositionDeleteWriter(newFile(table), table.spec(), null);
      try (writer) {
        writer.write(PositionDelete.<Record>create().set(task.file().location(), 0));
      }
      delta.addDeletes(writer.toDeleteFile());
    }
    delta.commit();
  }

  /** Deletes the rows whose text is "unwanted" with an equality delete, which does not apply to later rows. */
  static void deleteUnwanted(Table table) throws Exception {
    Schema text = table.schema().select("_text");
    int[] ids = {text.findField("_text").fieldId()};
    var factory = writers(table).equalityFieldIds(ids).equalityDeleteRowSchema(text).build();
    var writer = factory.newEqualityDeleteWriter(newFile(table), table.spec(), null);
    try (writer) {
      writer.write(GenericRecord.create(text).copy("_text", "unwanted"));
    }
    table.newRowDelta().addDeletes(writer.toDeleteFile()).commit();
  }

  static GenericFileWriterFactory.Builder writers(Table table) {
    return new GenericFileWriterFactory.Builder(table).dataFileFormat(FileFormat.PARQUET).deleteFileFormat(FileFormat.PARQUET);
  }

  static EncryptedOutputFile newFile(Table table) {
    var file = table.io().newOutputFile(table.locationProvider().newDataLocation(UUID.randomUUID() + ".parquet"));
    return EncryptedFiles.encryptedOutput(file, EncryptionKeyMetadata.EMPTY);
  }

  /** Prepares a value for JSON. A type that JSON lacks becomes {"$": type, "value": ...}. */
  static Object plain(Object value) {
    if (value == null || value instanceof String || value instanceof Boolean || value instanceof Integer || value instanceof Long) {
      return value;
    } else if (value instanceof Record row) {
      var fields = new HashMap<String, Object>();
      row.struct().fields().forEach(field -> fields.put(field.name(), plain(row.getField(field.name()))));
      return fields;
    } else if (value instanceof List<?> list) {
      return list.stream().map(Lake::plain).toList();
    } else if (value instanceof Map<?, ?> map) {
      return Map.of("$", "Map", "value", map.entrySet().stream().map(e -> plain(Arrays.asList(e.getKey(), e.getValue()))).toList());
    } else if (value instanceof ByteBuffer buffer) {
      return plain(ByteBuffers.toByteArray(buffer));
    } else if (value instanceof byte[] bytes) {
      return Map.of("$", "bytes", "value", HexFormat.of().formatHex(bytes));
    } else if (value instanceof Float number) {
      return plain(number.doubleValue());
    }
    return Map.of("$", value.getClass().getSimpleName(), "value", value.toString());
  }
}
