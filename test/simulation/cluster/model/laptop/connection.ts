// A laptop's connection to the socket of a daemon. It behaves like the SSH connection of a context from `swarm create`.
import { Socket } from 'node:net'
import type { Timer } from '../../../../../src/common/index.js'
import { loadApi } from '../api.js'
import type { Host } from '../host.js'
import { OUTSIDE, Pipe } from '../network.js'
import type { Process } from '../process.js'

/** ssh's ConnectTimeout, and the time of the keepalives that may go unanswered. */
const CONNECT_TIMEOUT_MS = 30_000
const SILENCE_MAX_MS = 15_000
const SYN_INTERVAL_MS = 1000

export const socketError = (code: string, call = 'read'): Error => Object.assign(new Error(`${call} ${code}`), { code })

/** One end of a connection. */
export class SimulatedSocket extends Socket {
  /** Sends a packet, which runs at the other end. */
  #send: ((packet: (peer: SimulatedSocket) => void) => void) | null = null
  /** What was written before the connection was established. */
  readonly #waiting: ((peer: SimulatedSocket) => void)[] = []
  #hasPeerClosed = false

  attach(pipe: Pipe, peer: SimulatedSocket): void {
    this.#send = (packet) => pipe.send(() => packet(peer))
    for (const packet of this.#waiting.splice(0)) this.#send(packet)
  }

  /** The other end will write no more. */
  receiveEnd(): void {
    if (!this.#hasPeerClosed && !this.destroyed) this.push(null)
    this.#hasPeerClosed = true
  }

  #transmit(packet: (peer: SimulatedSocket) => void): void {
    if (this.#send) this.#send(packet)
    else this.#waiting.push(packet)
  }

  override _read(): void {}

  override _write(chunk: Buffer | string, encoding: BufferEncoding, done: () => void): void {
    this._writev([{ chunk, encoding }], done)
  }

  override _writev(chunks: { chunk: Buffer | string; encoding: BufferEncoding }[], done: () => void): void {
    const bytes = Buffer.concat(
      chunks.map(({ chunk, encoding }) => (typeof chunk === 'string' ? Buffer.from(chunk, encoding) : chunk)),
    )
    this.#transmit((peer) => {
      if (peer.destroyed) peer.#transmit((sender) => sender.destroy(socketError('ECONNRESET')))
      else if (bytes.length > 0) peer.push(bytes)
    })
    done()
  }

  override _final(done: () => void): void {
    this.#transmit((peer) => peer.receiveEnd())
    done()
  }

  override _destroy(error: Error | null, done: (error?: Error | null) => void): void {
    this.#transmit((peer) => peer.receiveEnd())
    super._destroy(error, done)
  }

  /** Idle connections stay open. */
  override setTimeout(): this {
    return this
  }

  override ref(): this {
    return this
  }

  override unref(): this {
    return this
  }
}

/** Connects a command to a host's daemon, as root or as a user. Failures are the socket's `error` event. */
export function connectToDaemon(command: Process, host: Host, user: string | undefined): Socket {
  const socket = new SimulatedSocket()
  establish(command, host, user, socket).catch((error: Error) => socket.destroy(error))
  return socket
}

async function establish(command: Process, host: Host, user: string | undefined, socket: SimulatedSocket) {
  const { network } = host.sim
  const isReachable = (): boolean => network.connects(OUTSIDE, host.name)
  const { bindUser } = await loadApi()
  await command.sleep(network.delayMs(OUTSIDE, host.name))
  for (
    const deadlineMs = command.monotonic() + CONNECT_TIMEOUT_MS;
    !isReachable();
    await command.sleep(SYN_INTERVAL_MS)
  )
    if (command.monotonic() >= deadlineMs) throw socketError('ETIMEDOUT', 'connect')
  const { daemon } = host
  if (!daemon?.isListening) throw socketError('ECONNREFUSED', 'connect')
  if (socket.destroyed) return

  const [up, down] = [new Pipe(network, command, daemon.process), new Pipe(network, daemon.process, command)]
  const served = new SimulatedSocket({ allowHalfOpen: true }).setMaxListeners(0)
  let client = user === undefined ? socket : new SimulatedSocket()
  let silence: Timer | null = null
  const stops = [
    daemon.process.exited.on(() => down.send(() => client.receiveEnd())),
    command.exited.on(() => up.send(() => served.receiveEnd())),
    network.changed.on(() => {
      if (isReachable()) silence?.cancel()
      if (isReachable()) silence = null
      else silence ??= command.after(SILENCE_MAX_MS, () => client.destroy(socketError('ECONNRESET')))
    }),
  ]
  const release = (): void => {
    for (const stop of stops) stop()
  }
  socket.once('close', release)
  command.exited.on(release)
  up.send(() => daemon.api.accept(served))
  const attach = (): void => {
    client.attach(up, served)
    served.attach(down, client)
  }
  attach()
  if (user === undefined) return
  await bindUser(client, user)
  client = socket
  attach()
}
