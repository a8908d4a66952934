package adapter;

import java.io.Closeable;
import java.io.IOException;
import java.net.ServerSocket;
import java.net.Socket;
import org.apache.kafka.common.message.SaslAuthenticateRequestData;
import org.apache.kafka.common.message.SaslHandshakeRequestData;
import org.apache.kafka.common.requests.SaslAuthenticateRequest;
import org.apache.kafka.common.requests.SaslHandshakeRequest;

/**
 * Forwards connections without authentication to a SASL listener, and logs in for them. Some tests give each plaintext
 * listener a principal with a Java plugin, and this has the same effect.
 */
final class LoginProxy implements Closeable {
    private final ServerSocket server;
    private final int nodePort;
    private final String user;

    LoginProxy(int port, int nodePort, String user) throws IOException {
        this.server = new ServerSocket(port, 100, Wire.LOOPBACK);
        this.nodePort = nodePort;
        this.user = user;
        inBackground(this::accept);
    }

    /** Stops accepting connections. The open ones end with the node. */
    @Override
    public void close() throws IOException {
        server.close();
    }

    private void accept() throws IOException {
        while (true) {
            Socket client = server.accept();
            inBackground(() -> serve(client));
        }
    }

    private void serve(Socket client) throws IOException {
        try (client; Socket node = Wire.connect(nodePort)) {
            client.setTcpNoDelay(true);
            logIn(node);
            node.setSoTimeout(0);

            inBackground(() -> copy(client, node));
            copy(node, client);
        }
    }

    private void logIn(Socket node) throws IOException {
        short version = 1;
        Wire.exchange(node, new SaslHandshakeRequest(new SaslHandshakeRequestData().setMechanism("PLAIN"), version));

        byte[] token = ("\0" + user + "\0" + Users.password(user)).getBytes();
        Wire.exchange(node, new SaslAuthenticateRequest(new SaslAuthenticateRequestData().setAuthBytes(token), version));
    }

    private static void copy(Socket from, Socket to) throws IOException {
        try (from; to) {
            from.getInputStream().transferTo(to.getOutputStream());
        }
    }

    private interface Task {
        void run() throws IOException;
    }

    private static void inBackground(Task task) {
        Thread thread = new Thread(() -> {
            try {
                task.run();
            } catch (IOException e) {
                // A closed socket is how each of these threads ends.
            }
        }, "login-proxy");
        thread.setDaemon(true);
        thread.start();
    }
}
