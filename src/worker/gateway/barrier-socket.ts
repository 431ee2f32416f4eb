import { once } from 'node:events'
import { chmodSync, existsSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import { createServer, type Server, type Socket } from 'node:net'
import { join } from 'node:path'
import type { Clock } from '../../common/index.js'
import { type AnnouncedTarget, type BarrierTransport, GatewayBarriers } from '../barriers/index.js'
import { ANNOUNCEMENT_FILE, announcementText, BARRIER_SOCKET, parseTickets } from './haproxy-barrier.js'
import { BARRIER_PROGRESS_MS } from './options.js'

export interface BarrierSocketModules {
  readonly clock: Clock
  readonly transport: Pick<BarrierTransport, 'call'>
  readonly files: { readonly configDir: string; readonly socketsDir: string }
}

const REQUEST_CHARS_MAX = 64 * 1024
const BACKLOG = 4096

const answerText = (ageMs: number): string =>
  Number.isFinite(ageMs) ? `pass ${Math.floor(ageMs)}` : ageMs > 0 ? 'pass' : 'fail'

/** Connects HAProxy's Lua scripts with this gateway's barriers. Each batch of waiting responses has a connection. */
export class BarrierSocket {
  readonly barriers: GatewayBarriers
  readonly #clients = new Set<Socket>()
  #listener: { readonly server: Server; readonly directory: FileHandle } | null = null

  constructor(private readonly modules: BarrierSocketModules) {
    this.barriers = new GatewayBarriers({ ...modules, announce: (targets) => this.#announce(targets) })
  }

  /** Opens the socket, unless it is open. Call it only when the barriers have their volumes, since they would pass any response. */
  async listen(): Promise<void> {
    const path = join(this.modules.files.socketsDir, BARRIER_SOCKET)
    if (this.#listener?.server.listening && existsSync(path)) return
    await this.close()
    rmSync(path, { force: true })
    // The path of a socket is limited to 107 bytes.
    const directory = await open(this.modules.files.socketsDir)
    const server = createServer((client) => this.#serve(client)).unref()
    this.#listener = { server, directory }
    // Only root and HAProxy can enter the directory.
    server.listen({ path: `/proc/self/fd/${directory.fd}/${BARRIER_SOCKET}`, backlog: BACKLOG, writableAll: true })
    await once(server, 'listening')
    // If a connection cannot be accepted, HAProxy tries again.
    server.on('error', () => {})
  }

  /** The responses that wait ask the next daemon. */
  async close(): Promise<void> {
    const listener = this.#listener
    this.#listener = null
    for (const client of this.#clients) client.destroy()
    listener?.server.close()
    await listener?.directory.close()
  }

  #serve(client: Socket): void {
    let request = ''
    const progress = this.modules.clock.every(BARRIER_PROGRESS_MS, () => client.writable && client.write('wait\n'))
    this.#clients.add(client)
    client.on('error', () => client.destroy())
    client.on('close', () => {
      progress.cancel()
      this.#clients.delete(client)
    })
    const onData = (chunk: Buffer): void => {
      request += chunk.toString('latin1')
      if (request.length > REQUEST_CHARS_MAX) return void client.destroy()
      const [, waitedMs, tickets, count = 1] = /^(\d+) (\S+)\n(\d+)?/.exec(request) ?? []
      if (!tickets) return
      client.off('data', onData).resume()
      void this.barriers
        .wait(parseTickets(tickets), Number(waitedMs), Number(count))
        .then((ageMs) => client.end(`${answerText(ageMs)}\n`))
    }
    client.on('data', onData)
  }

  /** The calls are synchronous, so that they never wait behind others for a slow disk. The file is on a tmpfs. */
  #announce(targets: readonly AnnouncedTarget[]): boolean {
    const { configDir, socketsDir } = this.modules.files
    const path = join(configDir, ANNOUNCEMENT_FILE)
    // HAProxy would wait for a decision that it cannot get.
    if (!this.#listener?.server.listening || !existsSync(join(socketsDir, BARRIER_SOCKET))) return false
    try {
      if (targets.length === 0) rmSync(path, { force: true })
      else {
        writeFileSync(`${path}.tmp`, announcementText(targets, Number(process.hrtime.bigint() / 1_000_000n) + 1))
        chmodSync(`${path}.tmp`, 0o644)
        renameSync(`${path}.tmp`, path)
      }
      return true
    } catch {
      // The gateway's directory has been removed.
      return false
    }
  }
}
