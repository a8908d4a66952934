<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- The parent of every pom.xml below this folder. The phase "validate" checks the versions of Java and Maven. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>chronik.test</groupId><artifactId>parent</artifactId><version>1</version><packaging>pom</packaging>
  <dependencyManagement><dependencies>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-bom</artifactId><version>2.0.20</version><type>pom</type><scope>import</scope></dependency>
  </dependencies></dependencyManagement>
  <build><plugins>
    <plugin><artifactId>maven-dependency-plugin</artifactId><version>3.11.0</version></plugin>
    <plugin>
      <artifactId>maven-enforcer-plugin</artifactId><version>3.8.0</version>
      <executions><execution><goals><goal>enforce</goal></goals></execution></executions>
      <configuration><rules>
        <requireJavaVersion><version>25</version></requireJavaVersion>
        <requireMavenVersion><version>3.10</version></requireMavenVersion>
      </rules></configuration>
    </plugin>
  </plugins></build>
</project>
