<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- The jars that hold Apache Kafka's org.apache.kafka.tools.DumpLogSegments; run.sh copies them beside its other files. -->
  <modelVersion>4.0.0</modelVersion>
  <parent><groupId>chronik.test</groupId><artifactId>parent</artifactId><version>1</version><relativePath>../../pom.xml</relativePath></parent>
  <artifactId>dumplogsegments</artifactId><packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka_2.13</artifactId>
      <version>${kafka.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-tools</artifactId>
      <version>${kafka.version}</version>
    </dependency>
    <dependency>
      <groupId>org.slf4j</groupId>
      <artifactId>slf4j-simple</artifactId>
    </dependency>
  </dependencies>
</project>
