<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>chronik.test</groupId><artifactId>parent</artifactId><version>1</version>
    <relativePath>../../../../pom.xml</relativePath>
  </parent>
  <artifactId>flink</artifactId><packaging>pom</packaging>
  <properties><flink.version>2.3.0</flink.version></properties>
  <!-- The connector chooses its Kafka client, because it sets that client's private fields. -->
  <dependencies>
    <dependency>
      <groupId>org.apache.flink</groupId><artifactId>flink-connector-kafka</artifactId><version>5.0.0-2.2</version>
    </dependency>
    <dependency>
      <groupId>org.apache.flink</groupId><artifactId>flink-clients</artifactId><version>${flink.version}</version>
    </dependency>
    <dependency>
      <groupId>org.apache.flink</groupId><artifactId>flink-connector-base</artifactId>
      <version>${flink.version}</version>
    </dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId></dependency>
  </dependencies>
</project>
