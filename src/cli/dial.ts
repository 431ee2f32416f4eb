import { connect, isIP } from 'node:net'
import type { Duplex } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { joinHostPort } from '../common/host-port.js'
import { dialCommand, dialSsh, KEEPALIVE } from './dial-ssh.js'
import type { Target } from './host.js'
import { parseSshUrl } from './ssh-address.js'
import { SshClient } from './ssh-client.js'

/** How to reach a daemon. */
export interface Dialer {
  /** The value of the Host header. */
  readonly authority: string
  /** Opens a new connection. Failures are emitted as its `error` event. */
  dial(): Duplex
}

/** The path of the target's socket; null if it is not a unix socket. */
export const socketOf = (t: Target): string | null => /^unix:\/\/(.*)$/.exec(t.host)?.[1] ?? null

/** The dialer for a unix://, tcp:// or ssh:// host; null if the address is invalid. */
export function dialerFor(t: Target): Dialer | null {
  if (t.dial) return { authority: 'docker', dial: t.dial }
  const path = socketOf(t)
  if (path !== null) return { authority: 'docker', dial: () => connect({ path }) }
  if (t.host.startsWith('ssh://')) {
    const address = parseSshUrl(t.host)
    if (!address) return null
    const client = SshClient.for(address)
    if (t.swarmId) client.shareConnection()
    const options = t.swarmId ? KEEPALIVE : []
    return { authority: 'docker', dial: () => dialSsh(client, options, dialCommand(address.socket)) }
  }
  const [, host, given] = /^(?:tcp|http|https):\/\/\[?([^\]/]*?)\]?(?::(\d+))?\/?$/.exec(t.host) ?? []
  if (!host) return null
  const isTls = t.tls !== null || t.host.startsWith('https://')
  const port = Number(given ?? (isTls ? 2376 : 2375))
  return {
    authority: joinHostPort({ host, port }),
    dial: () =>
      (isTls
        ? connectTls({ host, port, servername: isIP(host) ? '' : host, ...t.tls })
        : connect({ host, port })
      ).setNoDelay(),
  }
}
