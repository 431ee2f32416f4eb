"""Runs aiosmtpd on loopback with STARTTLS, with implicit TLS and without TLS. It relays nothing.

Arguments: certificate file, key file, username, password. Prints the ports, and then each message, as lines of JSON.
"""
import asyncio
import email
import email.policy
import json
import ssl
import sys

from aiosmtpd.smtp import SMTP, AuthResult

cert_file, key_file, username, password = sys.argv[1:]


class Handler:
    async def handle_RCPT(self, server, session, envelope, address, options):
        if address.startswith("unknown@"):
            return "550 no such user"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server, session, envelope):
        message = email.message_from_bytes(envelope.content, policy=email.policy.default)
        if "spam" in message.get_content():
            return "554 content rejected"
        received = {
            "isEncrypted": server.transport.get_extra_info("ssl_object") is not None,
            "to": envelope.rcpt_tos,
            "headers": dict(message.items()),
            "body": message.get_content(),
        }
        print(json.dumps(received), flush=True)
        return "250 OK"


def authenticate(server, session, envelope, mechanism, login):
    return AuthResult(success=(login.login.decode(), login.password.decode()) == (username, password), handled=False)


async def listen(implicit_tls=None, starttls=None):
    def session():
        # A login without TLS is accepted, so that only the client can prevent one.
        return SMTP(Handler(), hostname="mail.test", tls_context=starttls,
                    authenticator=authenticate, auth_required=True, auth_require_tls=False)

    server = await asyncio.get_running_loop().create_server(session, "127.0.0.1", 0, ssl=implicit_tls)
    return server.sockets[0].getsockname()[1]


async def main():
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(cert_file, key_file)
    ports = {
        "starttls": await listen(starttls=context),
        "implicitTls": await listen(implicit_tls=context),
        "plain": await listen(),
    }
    print(json.dumps(ports), flush=True)
    await asyncio.Event().wait()


asyncio.run(main())
