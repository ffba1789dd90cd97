import java.util.Collections;
import java.util.List;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;
import org.apache.kafka.server.authorizer.Action;
import org.apache.kafka.server.authorizer.AuthorizableRequestContext;
import org.apache.kafka.server.authorizer.AuthorizationResult;

/** Denies everything to the principal "denied", and allows everything to the others. */
public final class NameAuthorizer extends StandardAuthorizer {
  @Override
  public List<AuthorizationResult> authorize(
      AuthorizableRequestContext request, List<Action> actions) {
    boolean isDenied = request.principal().getName().equals("denied");
    return Collections.nCopies(
        actions.size(), isDenied ? AuthorizationResult.DENIED : AuthorizationResult.ALLOWED);
  }
}
