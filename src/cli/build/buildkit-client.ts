import { randomUUID } from 'node:crypto'
import type { Duplex } from 'node:stream'
import { Control } from '#proto/buildkit'
import { serveCalls } from '../../buildkit/wire/call-server.js'
import { ClientConnection } from '../../buildkit/wire/connection.js'
import type { Target } from '../host.js'
import { dialHttp2 } from './connect.js'
import { closeOnGoaway } from './goaway.js'
import { clientServices, type SessionResources } from './session-services.js'

const never = new AbortController().signal

/** The connection to an engine that builds with BuildKit's protocol. */
export class BuildKitClient {
  readonly connection: ClientConnection
  /** Whether this side has ended the connection for a protocol error. */
  hasSentGoaway = false

  private constructor(
    private readonly target: Target,
    socket: Duplex,
  ) {
    this.connection = new ClientConnection(
      closeOnGoaway(socket, () => {
        this.hasSentGoaway = true
      }),
    )
  }

  static async open(target: Target): Promise<BuildKitClient> {
    return new BuildKitClient(target, await dialHttp2(target, '/grpc'))
  }

  /** Serves what a build needs from its client. The returned id names this session. */
  async serve(offered: SessionResources, sharedKey: string): Promise<{ readonly id: string; close(): void }> {
    const id = randomUUID()
    const services = clientServices(offered)
    const socket = await dialHttp2(this.target, '/session', {
      'X-Docker-Expose-Session-Uuid': id,
      'X-Docker-Expose-Session-Name': 'shoal',
      'X-Docker-Expose-Session-Sharedkey': sharedKey,
      'X-Docker-Expose-Session-Grpc-Method': [...services.keys()],
    })
    return { id, close: serveCalls(socket, services).close }
  }

  /** The address that "host-gateway" stands for; "" if the engine has none. */
  async hostGateway(): Promise<string> {
    const { records } = await this.connection.ask(Control.ListWorkers, {}, never)
    return records[0]?.labels['org.mobyproject.buildkit.worker.moby.host-gateway-ip'] ?? ''
  }

  close(): void {
    this.connection.close()
  }

  [Symbol.dispose](): void {
    this.close()
  }
}
