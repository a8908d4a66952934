package adapter;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.common.requests.AbstractRequest;
import org.apache.kafka.common.requests.AbstractResponse;
import org.apache.kafka.common.requests.RequestHeader;

/** Ports and single requests on loopback. */
final class Wire {
    static final InetAddress LOOPBACK = InetAddress.getLoopbackAddress();

    private static final int FIRST_PORT = 13_000;
    private static final int PORTS = 19_000;
    private static final AtomicInteger PORTS_TAKEN = new AtomicInteger();

    private Wire() {
    }

    /** Returns a port below the ephemeral range. It is free, because the network namespace has no other programs. */
    static int nextPort() {
        return FIRST_PORT + PORTS_TAKEN.getAndIncrement() % PORTS;
    }

    static Socket connect(int port) throws IOException {
        Socket socket = new Socket(LOOPBACK, port);
        socket.setTcpNoDelay(true);
        socket.setSoTimeout(15_000);
        return socket;
    }

    /** Sends a request, and returns its response. */
    static AbstractResponse exchange(Socket socket, AbstractRequest request) throws IOException {
        RequestHeader header = new RequestHeader(request.apiKey(), request.version(), "adapter", 1);
        ByteBuffer body = request.serializeWithHeader(header);
        ByteBuffer frame = ByteBuffer.allocate(Integer.BYTES + body.remaining()).putInt(body.remaining()).put(body);
        socket.getOutputStream().write(frame.array());

        DataInputStream in = new DataInputStream(socket.getInputStream());
        byte[] response = in.readNBytes(in.readInt());
        return AbstractResponse.parseResponse(ByteBuffer.wrap(response), header);
    }
}
