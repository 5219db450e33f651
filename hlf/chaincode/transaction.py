"""One transaction's request and response messages with its peer, one request at a time."""

import functools
import queue
import threading
from collections.abc import Callable

from hlf.chaincode.errors import InvalidArgumentError, PeerError, StreamClosedError
from hlf.chaincode.message import MAX_PAYLOAD_BYTES, ChaincodeMessage, Message, type_name


class _Answer:
    """A holder for the peer's reply to a chaincode's request, whose message type is `name`.

    `reply` stays None if the stream ends or the peer does not respond in time.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.reply: Message | None = None


class Transaction:
    """The messages that a chaincode exchanges with the peer during one transaction, one request at a time.

    The chaincode's thread calls `request`, which blocks until the code that reads the gRPC stream passes the peer's
    reply to `deliver`.

    Args:
        send: Function that sends a message to the peer. It must be callable from any thread.
        reply_timeout: Seconds to wait for each reply.
    """

    def __init__(self, channel_id: str, tx_id: str, send: Callable[[Message], None], reply_timeout: float) -> None:
        self.channel_id = channel_id
        self.tx_id = tx_id
        self._send = send
        self._reply_timeout = reply_timeout
        self._replies: queue.SimpleQueue[Message | None] = queue.SimpleQueue()
        self._asking = threading.Lock()  # a peer drops a second request of a transaction that awaits an answer
        self._awaited: _Answer | None = None
        self._over = ""  # why the transaction has ended; empty while it runs

    @property
    def is_over(self) -> bool:
        """Whether the transaction has completed, lost its stream to the peer, or timed out waiting for a reply."""
        return bool(self._over)

    def request(self, message_type: int, payload: bytes) -> bytes:
        """Send a request to the peer, wait for the reply, and return the reply's payload.

        Raises:
            PeerError: The peer replied with ERROR.
            StreamClosedError: The stream ended, the peer did not reply in time, or the transaction is already over.
            InvalidArgumentError: The request is larger than a message may be.
        """
        return self.begin(message_type, payload)()

    def begin(self, message_type: int, payload: bytes) -> Callable[[], bytes]:
        """Send a request to the peer without waiting, and return a function that waits for the reply's payload.

        A later request first waits for this reply. This call and the returned function raise the errors of `request`.
        """
        name = type_name(message_type)
        if len(payload) > MAX_PAYLOAD_BYTES:
            raise InvalidArgumentError(f"{name} of {len(payload)} bytes is larger than a message may be")
        answer = _Answer(name)
        with self._asking:
            self._receive_pending_reply()
            if self._over:
                raise StreamClosedError(self._over)
            self._send(self._build_chaincode_message(message_type, payload))
            self._awaited = answer
        return functools.partial(self._wait_for_reply_payload, answer)

    def _wait_for_reply_payload(self, answer: _Answer) -> bytes:
        """Wait for the peer's reply to a request that was already sent, and return its payload or raise its error."""
        with self._asking:
            if self._awaited is answer:
                self._receive_pending_reply()
        reply = answer.reply
        if reply is None:
            raise StreamClosedError(self._over)
        if reply.type == ChaincodeMessage.ERROR:
            raise PeerError(answer.name, reply.payload.decode(errors="replace"))
        payload: bytes = reply.payload
        return payload

    def _receive_pending_reply(self) -> None:
        """Wait for the peer's reply to the outstanding request, if any. A timeout ends the transaction."""
        answer, self._awaited = self._awaited, None
        if answer is None:
            return
        try:
            answer.reply = self._replies.get(timeout=self._reply_timeout)
        except queue.Empty:
            # End the transaction, because a late reply would be mistaken for the reply to the next request.
            self._over = f"the peer did not answer {answer.name} within {self._reply_timeout:g} s"

    def complete(self, response: bytes, event: Message | None) -> None:
        """Send the peer the COMPLETED message, with the chaincode's serialized response and optional event."""
        self._over = "the transaction is over"
        message = self._build_chaincode_message(ChaincodeMessage.COMPLETED, response)
        if event is not None:
            message.chaincode_event.CopyFrom(event)
        self._send(message)

    def deliver(self, reply: Message) -> None:
        """Pass the peer's RESPONSE or ERROR message to the chaincode thread that is waiting for it."""
        self._replies.put(reply)

    def close(self) -> None:
        """Make the pending request and all later requests fail, because the stream to the peer has ended."""
        self._over = self._over or "the peer's stream ended"
        self._replies.put(None)

    def _build_chaincode_message(self, message_type: int, payload: bytes) -> Message:
        return ChaincodeMessage(type=message_type, payload=payload, txid=self.tx_id, channel_id=self.channel_id)
