// A client of BuildKit as far as an engine sees one: it serves its files and secrets over a connection that it opened.
import { mkdtempSync, rmSync } from 'node:fs'
import { connect, createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  type Metadata,
  Server,
  ServerCredentials,
  type ServerDuplexStream,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js'
import type { ExecutionContext } from 'ava'
import { Auth, FileSend, FileStat, FileSync, Packet, PacketType, Secrets, SSH, Upload } from '#proto/buildkit'
import { withHttp2Alpn } from '../../src/buildkit/wire/alpn.js'
import { SEND_DIRECTORY } from '../../src/buildkit/wire/send-files.js'
import { serviceDefinition } from '../../src/common/grpc/index.js'

export function folder(t: ExecutionContext): string {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-buildkit-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  return dir
}

/** Both ends of one connection. */
export async function connection(t: ExecutionContext): Promise<{ readonly ours: Socket; readonly theirs: Socket }> {
  const path = join(folder(t), 's')
  const server = createServer()
  await new Promise<void>((resolve) => server.listen(path, resolve))
  const accepted = new Promise<Socket>((resolve) => server.once('connection', resolve))
  const theirs = connect(path)
  const ours = await accepted
  server.close()
  t.teardown(() => {
    ours.destroy()
    theirs.destroy()
  })
  return { ours, theirs }
}

/** `FolderSend` is `FileSend` as it is for a folder. */
const SERVICES = { Auth, FileSend, FolderSend: { DiffCopy: SEND_DIRECTORY }, FileSync, Secrets, SSH, Upload }

/** Serves these methods on a connection. */
export function serve(
  t: ExecutionContext,
  socket: Socket,
  handlers: Partial<Readonly<Record<keyof typeof SERVICES, UntypedServiceImplementation>>>,
): void {
  const server = new Server()
  for (const [name, methods] of Object.entries(handlers))
    server.addService(serviceDefinition(SERVICES[name as keyof typeof SERVICES]), methods)
  const injector = server.createConnectionInjector(ServerCredentials.createInsecure())
  injector.injectConnection(withHttp2Alpn(socket))
  t.teardown(() => {
    injector.destroy()
    server.forceShutdown()
  })
}

export interface SentFile {
  readonly path: string | Buffer
  /** As Go's fs.FileMode has it. */
  readonly mode?: number
  readonly content?: string | Buffer
  readonly link?: string
  /** Nanoseconds since 1970. */
  readonly modified?: number
  readonly size?: number
}

export const FOLDER = 2 ** 31 + 0o755
export const LINK = 2 ** 27 + 0o777

export interface Sent {
  /** What was asked for, by name. */
  readonly asked: string[]
  readonly metadata: Metadata[]
}

/** Sends a list of files as clients do: the list at once, contents as they are asked for. */
export function sendsFiles(files: () => readonly SentFile[]): Sent & { readonly DiffCopy: (call: unknown) => void } {
  const asked: string[] = []
  const metadata: Metadata[] = []
  const DiffCopy = (raw: unknown): void => {
    const call = raw as ServerDuplexStream<Packet, Packet>
    const all = files()
    metadata.push(call.metadata)
    const say = (p: Partial<Packet>): boolean => call.write(Packet.create(p))
    for (const f of all)
      say({
        type: PacketType.STAT,
        stat: FileStat.create({
          path: Buffer.from(f.path as string),
          mode: f.mode ?? 0o644,
          size: f.size ?? Buffer.from(f.content ?? '').length,
          modified: f.modified ?? 1_700_000_000.123_456_7 * 1e9,
          link: Buffer.from(f.link ?? ''),
        }),
      })
    say({ type: PacketType.STAT })
    call.on('data', ({ type, id }: Packet) => {
      if (type === PacketType.REQUEST) {
        const { path, content = '' } = all[id]!
        asked.push(String(path))
        const data = Buffer.from(content as string)
        for (let at = 0; at < data.length; at += 32768)
          say({ type: PacketType.DATA, id, data: data.subarray(at, at + 32768) })
        say({ type: PacketType.DATA, id })
      }
      if (type !== PacketType.END) return
      say({ type: PacketType.END })
      call.end()
    })
    call.on('error', () => {})
  }
  return { asked, metadata, DiffCopy }
}

/** What `--output` takes, as a file: all its bytes, when it is whole. */
export function takesFile(): { readonly whole: Promise<Buffer>; readonly DiffCopy: (call: unknown) => void } {
  let finish = (_: Buffer): void => {}
  const whole = new Promise<Buffer>((resolve) => {
    finish = resolve
  })
  return {
    whole,
    DiffCopy: (raw) => {
      const call = raw as ServerDuplexStream<{ data: Buffer }, unknown>
      const pieces: Buffer[] = []
      call.on('data', ({ data }) => pieces.push(data))
      call.on('end', () => {
        finish(Buffer.concat(pieces))
        call.end()
      })
    },
  }
}

/** The same for a folder: what each plain file has, by name. */
export function takesFolder(): { readonly received: Map<string, string>; readonly DiffCopy: (call: unknown) => void } {
  const received = new Map<string, string>()
  const names: string[] = []
  const DiffCopy = (raw: unknown): void => {
    const call = raw as ServerDuplexStream<Packet, Packet>
    let [open, isListed] = [0, false]
    const ask = (type: PacketType, id = 0): boolean => call.write(Packet.create({ type, id }))
    call.on('data', ({ type, stat, id, data }: Packet) => {
      if (type === PacketType.STAT && stat) {
        names.push(Buffer.from(stat.path).toString())
        if (stat.mode < 2 ** 20) {
          open++
          received.set(names.at(-1)!, '')
          ask(PacketType.REQUEST, names.length - 1)
        }
      } else if (type === PacketType.STAT) isListed = true
      else if (type === PacketType.DATA && data.length > 0) received.set(names[id]!, received.get(names[id]!)! + data)
      else if (type === PacketType.DATA) open--
      if (type === PacketType.END) call.end()
      else if (isListed && open === 0) ask(PacketType.END)
    })
  }
  return { received, DiffCopy }
}
