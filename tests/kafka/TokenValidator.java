import static java.nio.charset.StandardCharsets.UTF_8;

import java.net.URI;
import java.net.URLDecoder;
import java.security.GeneralSecurityException;
import java.security.MessageDigest;
import java.time.OffsetDateTime;
import java.time.format.DateTimeFormatter;
import java.util.Base64;
import java.util.HexFormat;
import java.util.Map;
import java.util.Set;
import java.util.StringJoiner;
import java.util.TreeMap;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerExtensionsValidatorCallback;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerToken;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallback;
import org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler;

/** Lets a test broker accept unsigned JSON Web Tokens and signed MSK tokens. Prints each login. */
public final class TokenValidator extends OAuthBearerUnsecuredValidatorCallbackHandler {
  private static final String REGION = "eu-west-1";
  private static final String SECRET_KEY = "hunter2";
  private static final DateTimeFormatter TIME = DateTimeFormatter.ofPattern("yyyyMMdd'T'HHmmssX");

  private record MskToken(
      String value, Set<String> scope, long lifetimeMs, String principalName, Long startTimeMs)
      implements OAuthBearerToken {}

  @Override
  public void handle(Callback[] callbacks) throws UnsupportedCallbackException {
    for (Callback callback : callbacks) {
      if (callback instanceof OAuthBearerExtensionsValidatorCallback login) {
        OAuthBearerToken token = login.token();
        Map<String, String> extensions = new TreeMap<>(login.inputExtensions().map());
        System.out.println(
            "login " + token.principalName() + " " + token.lifetimeMs() + " " + extensions);
      } else if (callback instanceof OAuthBearerValidatorCallback request
          && !request.tokenValue().contains(".")) {
        try {
          request.token(verify(request.tokenValue()));
        } catch (GeneralSecurityException error) {
          request.error("invalid_token", null, null);
        }
      } else {
        super.handle(new Callback[] {callback});
      }
    }
  }

  /** Verifies a presigned URL. The principal is its session token, or else its access key. */
  private static MskToken verify(String token) throws GeneralSecurityException {
    URI url = URI.create(new String(Base64.getUrlDecoder().decode(token), UTF_8));
    Map<String, String> query = new TreeMap<>();
    for (String parameter : url.getRawQuery().split("&")) {
      String[] parts = parameter.split("=", 2);
      query.put(parts[0], parts[1]);
    }
    String signature = query.remove("X-Amz-Signature");
    long start = OffsetDateTime.parse(query.get("X-Amz-Date"), TIME).toEpochSecond() * 1000;
    long end = start + Long.parseLong(query.get("X-Amz-Expires")) * 1000;
    if (query.remove("User-Agent") == null
        || !"kafka-cluster%3AConnect".equals(query.get("Action"))
        || !sign(query).equals(signature)
        || end < System.currentTimeMillis()) {
      throw new GeneralSecurityException("invalid MSK token");
    }
    String key = query.get("X-Amz-Credential").split("%2F")[0];
    String principal = URLDecoder.decode(query.getOrDefault("X-Amz-Security-Token", key), UTF_8);
    return new MskToken(token, Set.of(), end, principal, start);
  }

  /** Computes Signature Version 4 for a sorted and encoded query. */
  private static String sign(Map<String, String> query) throws GeneralSecurityException {
    StringJoiner parameters = new StringJoiner("&");
    query.forEach((name, value) -> parameters.add(name + "=" + value));
    String host = "host:kafka." + REGION + ".amazonaws.com\n";
    String request = String.join("\n", "GET", "/", parameters.toString(), host, "host", hash(""));
    String time = query.get("X-Amz-Date");
    String scope = time.substring(0, 8) + "/" + REGION + "/kafka-cluster/aws4_request";
    byte[] key = ("AWS4" + SECRET_KEY).getBytes(UTF_8);
    for (String part : scope.split("/")) {
      key = hmac(key, part);
    }
    String text = String.join("\n", "AWS4-HMAC-SHA256", time, scope, hash(request));
    return HexFormat.of().formatHex(hmac(key, text));
  }

  private static String hash(String text) throws GeneralSecurityException {
    byte[] digest = MessageDigest.getInstance("SHA-256").digest(text.getBytes(UTF_8));
    return HexFormat.of().formatHex(digest);
  }

  private static byte[] hmac(byte[] key, String text) throws GeneralSecurityException {
    Mac mac = Mac.getInstance("HmacSHA256");
    mac.init(new SecretKeySpec(key, "HmacSHA256"));
    return mac.doFinal(text.getBytes(UTF_8));
  }
}
