package adapter;

import static adapter.Stubs.UNKNOWN;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;
import org.apache.kafka.server.authorizer.Authorizer;
import org.mockito.invocation.InvocationOnMock;

/** The stub of the authorizer, through which tests change and read ACLs. It sends the requests of an admin client. */
record AuthorizerStub(Cluster cluster) {
    /** Returns the plugin that holds the authorizer, if the test has configured one. */
    Optional<?> create() {
        if (!cluster.anyNode().config.originals().containsKey("authorizer.class.name")) {
            return Optional.empty();
        }

        Authorizer authorizer = Stubs.of(cluster.context, Authorizer.class, this::answer);
        Stubs.Answers plugin = (method, call) -> method.equals("get") ? authorizer : UNKNOWN;
        return Optional.of(Stubs.of(cluster.context, Plugin.class, plugin));
    }

    private Object answer(String method, InvocationOnMock call) throws Exception {
        return switch (method) {
            case "acls" -> cluster.admin().describeAcls(call.getArgument(0)).values().get();
            case "createAcls" -> createAcls(call.getArgument(1));
            case "deleteAcls" -> deleteAcls(call.getArgument(1));
            default -> UNKNOWN;
        };
    }

    private List<?> createAcls(List<AclBinding> acls) throws Exception {
        cluster.admin().createAcls(acls).all().get();
        return List.of(CompletableFuture.completedFuture(AclCreateResult.SUCCESS));
    }

    private List<?> deleteAcls(List<AclBindingFilter> filters) throws Exception {
        cluster.admin().deleteAcls(filters).all().get();
        return List.of(CompletableFuture.completedFuture(new AclDeleteResult(List.of())));
    }
}
