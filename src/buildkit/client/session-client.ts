import { PassThrough, type Readable, Writable } from 'node:stream'
import { Auth, Bytes, FileSend, FileSync, Secrets, SSH } from '#proto/buildkit'
import type { BuildClient, CachedCopy, ContentStore, ReceiveOptions } from '../../build/client.js'
import { invalid, isKind, unimplemented } from '../../common/index.js'
import type { LayerTool, RegistryAuth } from '../../runtime/index.js'
import type { CallMetadata } from '../wire/duplex-call.js'
import { SEND_DIRECTORY, sendFiles } from '../wire/send-files.js'
import { SessionStore } from './content-store.js'
import { receiveFiles, updateFiles } from './receive-files.js'
import { type BuildSession, NO_SESSION } from './sessions.js'
import { treeFiles } from './tree-files.js'
import { Uploads } from './upload.js'

/** The largest secret, as in BuildKit. */
const SECRET_BYTES_MAX = 500 * 1024
/** Clients store credentials for Docker Hub under the host that serves its images. */
const HUB_HOSTS = new Set(['docker.io', 'index.docker.io', 'registry-1.docker.io'])
const CHUNK_BYTES = 1024 * 1024

/** The client of one build, with its files, secrets and credentials. All calls end with the build's signal. */
export class SessionClient implements BuildClient {
  readonly sharedKey: string
  readonly #uploads: Uploads

  constructor(
    private readonly session: BuildSession,
    private readonly o: {
      readonly tool: LayerTool
      readonly dir: string
      readonly signal: AbortSignal
      /** The context, if a request brings it instead of the session. */
      readonly body: Promise<Readable> | null
    },
  ) {
    this.sharedKey = session.sharedKey
    this.#uploads = new Uploads(session, o.dir, o.signal, o.body)
  }

  async receive(o: ReceiveOptions): Promise<void> {
    const { tool, dir: scratchDir } = this.o
    await receiveFiles(this.session.connection, this.#requestMetadata(o), tool, { ...o, scratchDir })
  }

  async update(copy: CachedCopy, o: Parameters<BuildClient['update']>[1]): Promise<boolean> {
    const { tool, dir: scratchDir } = this.o
    return updateFiles(this.session.connection, this.#requestMetadata(o), tool, copy, { ...o, scratchDir })
  }

  #requestMetadata(o: Parameters<BuildClient['update']>[1]): CallMetadata {
    if (!this.session.methods.has(FileSync.DiffCopy.path))
      throw invalid('noFiles', `failed to read directory "${o.folder}": the client session does not provide files`)
    return {
      ...header('dir-name', [o.folder]),
      ...header('followpaths', o.followPaths ?? []),
      ...header('include-patterns', o.includePatterns),
      ...header('exclude-patterns', o.excludePatterns),
    }
  }

  upload(id: string): Readable {
    return this.#uploads.read(id)
  }

  async credentials(host: string): Promise<RegistryAuth | null> {
    const { session } = this
    // dockerode serves credentials without listing any method.
    if (session === NO_SESSION || (session.methods.size > 0 && !session.methods.has(Auth.Credentials.path))) return null
    const { username, secret } = await session.connection
      .ask(Auth.Credentials, { host: HUB_HOSTS.has(host) ? 'registry-1.docker.io' : host }, this.o.signal)
      .catch((caught: unknown) => {
        if (isKind(caught, 'unimplemented')) return { username: '', secret: '' }
        throw caught
      })
    if (secret === '') return null
    return username === '' ? { identitytoken: secret } : { username, password: secret }
  }

  async secret(id: string): Promise<Uint8Array | null> {
    if (!this.session.methods.has(Secrets.GetSecret.path)) return null
    try {
      const { data } = await this.session.connection.ask(Secrets.GetSecret, { id }, this.o.signal)
      if (data.length > SECRET_BYTES_MAX)
        throw invalid('secretTooLarge', `secret ${id} has ${data.length} bytes; the limit is ${SECRET_BYTES_MAX}`)
      return data
    } catch (caught) {
      if (isKind(caught, 'notFound') || isKind(caught, 'unimplemented')) return null
      throw caught
    }
  }

  async hasAgent(id: string): Promise<boolean> {
    if (!this.session.methods.has(SSH.ForwardAgent.path)) return false
    try {
      await this.session.connection.ask(SSH.CheckAgent, { id }, this.o.signal)
      return true
    } catch {
      this.o.signal.throwIfAborted()
      return false
    }
  }

  agent(id: string): { readonly input: Writable; readonly output: Readable } {
    const call = this.session.connection.open(SSH.ForwardAgent, { 'buildkit.ssh.id': id }, this.o.signal)
    const output = new PassThrough()
    output.once('close', () => call.cancel())
    const input = new Writable({
      write: (data: Buffer, _encoding, done) => void call.send(Bytes.create({ data })).then(() => done(), done),
      final: (done) => {
        call.end()
        done()
      },
      destroy: (error, done) => {
        // Streams are also destroyed after a normal end, when the agent may still have something to send.
        if (error || !input.writableFinished) call.cancel()
        done(error)
      },
    })
    const pump = async (): Promise<void> => {
      for await (const messages of call)
        for (const { data } of messages)
          if (!output.write(data)) await new Promise((resolve) => output.once('drain', resolve).once('close', resolve))
    }
    pump().then(
      () => output.end(),
      (e) => output.destroy(e as Error),
    )
    return { input, output }
  }

  async sendTree(
    exporter: number,
    root: string,
    signal: AbortSignal,
    onBytes: (bytes: number) => void = () => {},
    modified: number | null = null,
  ): Promise<void> {
    const call = this.session.connection.open(SEND_DIRECTORY, this.#target(exporter), this.#combinedSignal(signal))
    await sendFiles(call, treeFiles(root, modified), onBytes)
  }

  contentStore(name: string): ContentStore {
    return new SessionStore(this.session, name, this.o.signal)
  }

  async sendFile(exporter: number, content: Readable, signal: AbortSignal): Promise<void> {
    const call = this.session.connection.open(FileSend.DiffCopy, this.#target(exporter), this.#combinedSignal(signal))
    const send = async (): Promise<void> => {
      for await (const piece of content as AsyncIterable<Buffer>)
        for (let at = 0; at < piece.length; at += CHUNK_BYTES)
          await call.send(Bytes.create({ data: piece.subarray(at, at + CHUNK_BYTES) }))
      call.end()
    }
    const drainResponses = async (): Promise<void> => {
      for await (const _ of call);
    }
    try {
      await Promise.all([send(), drainResponses()])
    } catch (caught) {
      call.cancel()
      content.destroy()
      throw caught
    }
  }

  #target(exporter: number): CallMetadata {
    if (!this.session.methods.has(FileSend.DiffCopy.path))
      throw unimplemented('noOutput', 'the client session does not accept files: set a destination with dest=')
    return { 'buildkit-attachable-exporter-id': String(exporter) }
  }

  #combinedSignal(signal: AbortSignal): AbortSignal {
    return AbortSignal.any([signal, this.o.signal])
  }
}

/**
 * Encodes values for a header. If any of them has characters that a header cannot hold, all are escaped, and a second
 * header tells the client so.
 */
function header(name: string, values: readonly string[]): CallMetadata {
  if (values.length === 0) return {}
  const isPlain = values.every((v) => /^[\x21-\x7e](?:[\x20-\x7e]*[\x21-\x7e])?$/.test(v))
  return isPlain ? { [name]: values } : { [name]: values.map(encodeURIComponent), [`${name}-encoded`]: '1' }
}
