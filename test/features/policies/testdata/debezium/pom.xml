<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>chronik.test</groupId><artifactId>parent</artifactId><version>1</version>
    <relativePath>../../../../pom.xml</relativePath>
  </parent>
  <artifactId>debezium</artifactId><packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>io.debezium</groupId><artifactId>debezium-connector-mysql</artifactId><version>3.6.0.Final</version>
    </dependency>
  </dependencies>
</project>
