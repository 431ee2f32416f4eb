import { lstat, readdir, realpath } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Duplex } from 'node:stream'
import type { Volume } from '#proto'
import { type Clock, conflict, isKind, requireSizeForData, ShoalError, unavailable } from '../../common/index.js'
import { moveKind, needsNewCopy } from '../../common/rules/move-kind.js'
import {
  type LayerProcess,
  type LayerTool,
  requireSpaceForCopy,
  type VolumeCopies,
  type VolumeRecord,
} from '../../runtime/index.js'
import { dialPeer, type ImageDistribution, type SwarmContext } from '../images/index.js'
import {
  FREE_BYTES_MIN,
  LIVE_PASSES_MAX,
  PASS_INTERVAL_MS,
  PING_INTERVAL_MS,
  PING_TIMEOUT_MS,
  SENDER_EXIT_MS,
  SHORT_PASS_MS,
} from './options.js'
import {
  connectionLost,
  MOVE_PROTOCOL,
  peerAddress,
  SNAPSHOT_PROTOCOL,
  upgrade,
  upgradeResponse,
} from './peer-connection.js'
import type { ReceiveJob, SendJob, VolumeTransport } from './transport.js'
import { wantedSizeBytes } from './volume-state.js'

export interface PeerVolumeTransportModules {
  readonly clock: Clock
  readonly tool: LayerTool
  readonly copies: Pick<VolumeCopies, 'allocatedBytes' | 'freeBytes'>
  /** The server that other nodes also fetch images from. */
  readonly server: Pick<ImageDistribution, 'listen' | 'onUpgrade'>
  readonly swarm: () => SwarmContext | null
}

/** The first line that the source sends. */
type Header = Pick<VolumeRecord, 'labels' | 'createdMs'> & {
  readonly bytes: number
  /** Absent from older sources, which do not read the inventory of a partial copy. */
  readonly canResume?: boolean
}

/** The target's requests, a byte each. Other bytes are its inventory (native/layer/volume-inventory.c). */
const [PASS, FINAL_PASS, PING] = ['p', 'f', '.']
const [INVENTORY_LINE, INVENTORY_END] = ['#', '#E']
const INVENTORY_CHUNK_BYTES = 64 * 1024
const HEADER_BYTES_MAX = 1024 * 1024

/**
 * Connects `shoal-layer send` on the source with `shoal-layer receive` on the target, over mutual TLS. The target asks
 * for `GET /volumes/COPY-ID` with an upgrade, and then for one pass after the other.
 */
export class PeerVolumeTransport implements VolumeTransport {
  /** The sends that wait for their target, by path and node id. */
  readonly #waiting = new Map<string, (connection: Duplex) => void>()

  constructor(private readonly modules: PeerVolumeTransportModules) {
    modules.server.onUpgrade((message, connection, callerId) => {
      if (message.headers.upgrade === SNAPSHOT_PROTOCOL) return
      const accept =
        message.headers.upgrade === MOVE_PROTOCOL ? this.#waiting.get(`${message.url} ${callerId}`) : undefined
      if (accept) accept(connection)
      else connection.end('HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\nConnection: close\r\n\r\n')
    })
  }

  async send(job: SendJob, signal: AbortSignal): Promise<void> {
    const { tool, server } = this.modules
    const { name, group, labels, createdMs, mountpoint } = job.record
    // Another node may have sent a link in place of a member.
    if (group && !(await lstat(mountpoint).catch(() => null))?.isDirectory())
      throw conflict('memberMissing', `volume ${name} has no directory in its group ${group}: restore it from a backup`)
    const header: Header = { labels, createdMs, bytes: await this.#bytesToSend(job), canResume: true }
    if (needsNewCopy(moveKind(job.volume.move!)))
      requireSizeForData(name, { sizeBytes: wantedSizeBytes(job.volume), dataBytes: header.bytes })
    const root = await realpath(mountpoint)
    const port = await server.listen(this.#swarm())
    const connection = await this.#accept(job, port, signal)
    connection.write(`${upgradeResponse(MOVE_PROTOCOL)}${JSON.stringify(header)}\n`)
    const sender = tool.start('send', ['--root', root, '--', ...job.excludedMembers])
    // The target closes the connection when it has verified the copy, or when the move has failed.
    sender.stdout.pipe(connection, { end: false })
    signal.addEventListener('abort', () => connection.destroy(), { once: true })
    try {
      await Promise.race([sender.done.catch(toolFailure), this.#serveRequests(connection, sender, job, signal)])
    } finally {
      await sender.kill()
    }
  }

  /** Measures the data of a volume, or of the members that its transfer includes. */
  async #bytesToSend({ record, excludedMembers }: SendJob): Promise<number> {
    const { copies } = this.modules
    if (excludedMembers.length === 0) return copies.allocatedBytes(record)
    let bytes = 0
    for (const entry of await readdir(record.mountpoint, { withFileTypes: true }))
      if (entry.isDirectory() && !excludedMembers.includes(entry.name))
        bytes += await copies.allocatedBytes({ mountpoint: join(record.mountpoint, entry.name) })
    return bytes
  }

  #accept({ volume, onListening }: SendJob, port: number, signal: AbortSignal): Promise<Duplex> {
    const key = `${pathOf(volume)} ${volume.move!.target}`
    return new Promise<Duplex>((resolve, reject) => {
      signal.throwIfAborted()
      signal.addEventListener('abort', () => reject(signal.reason), { once: true })
      this.#waiting.set(key, resolve)
      onListening(port)
    }).finally(() => this.#waiting.delete(key))
  }

  /** Passes requests on to the sender, and rejects when the connection breaks. */
  #serveRequests(connection: Duplex, sender: LayerProcess, job: SendJob, signal: AbortSignal): Promise<never> {
    const { clock } = this.modules
    return new Promise((_, reject) => {
      // Intervals are counted, so that a pause of this process is not taken for the target's.
      let silentIntervals = 0
      const timer = clock.every(PING_INTERVAL_MS, () => {
        if (++silentIntervals * PING_INTERVAL_MS > PING_TIMEOUT_MS) connection.destroy()
      })
      connection.on('data', (requests: Buffer) => {
        silentIntervals = 0
        const input = requests.toString('latin1').replaceAll(PING, '').replaceAll(FINAL_PASS, '')
        if (input !== '') sender.stdin.write(input, 'latin1')
        if (requests.includes(FINAL_PASS)) job.seal().then(() => sender.stdin.end(FINAL_PASS), reject)
      })
      connection.once('end', () => connection.destroy())
      connection.once('close', () => {
        timer.cancel()
        const fail = (): void => reject(connectionLost('the target'))
        // A target that has verified the copy may close before the sender's exit is seen here.
        if (sender.stdin.writable || silentIntervals * PING_INTERVAL_MS > PING_TIMEOUT_MS) fail()
        else clock.sleep(SENDER_EXIT_MS, signal).then(fail, fail)
      })
      if (signal.aborted || connection.destroyed) {
        connection.destroy()
        reject(connectionLost('the target'))
      }
    })
  }

  async receive(job: ReceiveJob, signal: AbortSignal): Promise<Pick<VolumeRecord, 'labels' | 'createdMs'>> {
    const { clock, copies, tool } = this.modules
    const { home, homeHostname, move } = job.volume
    const address = peerAddress(move!.sourceAddress, move!.sourcePort)
    const connection = await dialPeer(
      { nodeId: home, address },
      { swarm: this.#swarm(), clock, unreachable: new Map() },
    )
    const close = (): void => void connection.destroy()
    connection.on('error', close)
    signal.addEventListener('abort', close, { once: true })
    const timeout = clock.after(PING_TIMEOUT_MS, close)
    let cancelPings = (): void => {}
    let receiver: LayerProcess | null = null
    try {
      signal.throwIfAborted()
      await upgrade(connection, { path: pathOf(job.volume), protocol: MOVE_PROTOCOL })
      const { bytes, labels, createdMs, canResume = false } = await readHeader(connection)
      timeout.cancel()
      const pings = clock.every(PING_INTERVAL_MS, () => connection.write(PING))
      cancelPings = () => pings.cancel()
      const path = await job.directory(canResume)
      const presentBytes = await copies.allocatedBytes({ mountpoint: path })
      const free = presentBytes + (await copies.freeBytes())
      // A volume with a size has its space by now.
      if (job.sizeBytes === 0)
        requireSpaceForCopy({
          what: 'the volume',
          bytes,
          freeBytes: free,
          reserveBytes: FREE_BYTES_MIN,
          remedy: 'free some, or choose another node',
        })
      receiver = tool.start('receive', ['--root', path, ...(canResume ? ['--resume'] : [])])
      const { stdin } = receiver
      connection.pipe(stdin).on('error', () => {})
      connection.once('close', () => stdin.end())
      if (connection.destroyed) stdin.end()
      await this.#requestPasses(connection, receiver, { ...job, totalBytes: bytes, presentBytes, canResume })
      await receiver.done.catch((caught: unknown) => {
        if (ShoalError.from(caught).fields.errno === 'EPIPE') throw connectionLost(homeHostname)
        toolFailure(caught)
      })
      return { labels, createdMs }
    } finally {
      timeout.cancel()
      cancelPings()
      close()
      await receiver?.kill()
    }
  }

  /** Asks for passes until the final one. Resolves when the receiver has exited. */
  async #requestPasses(
    connection: Duplex,
    receiver: LayerProcess,
    job: ReceiveJob & { readonly totalBytes: number; readonly presentBytes: number; readonly canResume: boolean },
  ): Promise<void> {
    const { clock } = this.modules
    let inventory = ''
    let passes = 0
    let begunMs = 0
    let isIdle = false
    let isSwitching = false
    let cancelPause = (): void => {}
    const requestPass = (): void => {
      cancelPause()
      isIdle = false
      begunMs = clock.monotonic()
      connection.write(isSwitching ? FINAL_PASS : PASS)
    }
    void job.switching.then(() => {
      isSwitching = true
      if (isIdle) requestPass()
    })
    if (!job.canResume) requestPass()
    for await (const line of createInterface({ input: receiver.stdout })) {
      if (line.startsWith(INVENTORY_LINE)) {
        inventory += `${line}\n`
        if (inventory.length < INVENTORY_CHUNK_BYTES && line !== INVENTORY_END) continue
        await new Promise((written) => connection.write(inventory, written))
        inventory = ''
        if (line === INVENTORY_END) requestPass()
        continue
      }
      const [bytes, endsPass] = line.split(' ')
      job.onProgress({ receivedBytes: job.presentBytes + Number(bytes), totalBytes: job.totalBytes })
      if (!endsPass) continue
      const isCaughtUp = ++passes >= LIVE_PASSES_MAX || clock.monotonic() - begunMs <= SHORT_PASS_MS
      if (isSwitching || !isCaughtUp) requestPass()
      else {
        isIdle = true
        const pause = clock.after(PASS_INTERVAL_MS, requestPass)
        cancelPause = () => pause.cancel()
        job.onCaughtUp()
      }
    }
    isIdle = false
    cancelPause()
  }

  #swarm(): SwarmContext {
    const swarm = this.modules.swarm()
    if (swarm === null) throw unavailable('notInSwarm', 'this node is not part of a swarm')
    return swarm
  }
}

const pathOf = ({ move }: Volume): string => `/volumes/${move!.copyId}`

/** A full disk or an unreadable file would end another attempt too. */
function toolFailure(caught: unknown): never {
  const { message, fields } = ShoalError.from(caught)
  const remedy = isKind(caught, 'unavailable') ? '; free some space, or choose another node' : ''
  // The tool was killed if it has reported no error.
  throw fields.errno === undefined
    ? unavailable('transferFailed', message)
    : conflict('transferFailed', message + remedy)
}

/** The source sends nothing after the header until it is asked for a pass. */
function readHeader(connection: Duplex): Promise<Header> {
  return new Promise<string>((resolve, reject) => {
    let received = Buffer.alloc(0)
    const onData = (chunk: Buffer): void => {
      received = Buffer.concat([received, chunk])
      if (received.length > HEADER_BYTES_MAX) connection.destroy()
      if (!chunk.includes('\n')) return
      connection.off('data', onData).pause()
      resolve(received.toString())
    }
    connection
      .on('data', onData)
      .once('close', () => reject(connectionLost('the source')))
      .resume()
  }).then((line) => JSON.parse(line) as Header)
}
