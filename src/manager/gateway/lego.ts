import { execFile, spawn } from 'node:child_process'
import { createPrivateKey } from 'node:crypto'
import { once } from 'node:events'
import { type FileHandle, mkdir, mkdtemp, open, rm, stat, statfs, writeFile } from 'node:fs/promises'
import { isAbsolute, join } from 'node:path'
import { promisify } from 'node:util'
import type { Clock } from '../../common/index.js'
import type { Logger } from '../../common/log.js'
import { printable } from '../../common/printable.js'
import { versionIn } from '../../common/rules/host-programs.js'
import type { DnsChallenge, DnsProvider, DnsSolver } from '../objects/index.js'
import { AcmeError } from './acme-error.js'
import { newKey } from './certificate.js'
import { legoFailure, legoMissing, unknownProvider } from './lego-errors.js'
import { LegoServer, SERVER_NAME } from './lego-server.js'
import { ACME_POLL_TIMEOUT_MS, LEGO_CHECK_MS, LEGO_TIMEOUT_MS } from './options.js'

/** lego reads the account key only from a file, which must not be on a disk. */
const MEMORY_DIR = '/dev/shm'
const TMPFS_MAGIC = 0x01021994
const OUTPUT_BYTES_MAX = 1024 * 1024
/** lego names its files after an email address. No CA gets this one. */
const ACCOUNT = 'shoal@localhost'
const INHERITED = /^(PATH|SSL_CERT_(FILE|DIR)|(HTTPS?|NO)_PROXY|(https?|no)_proxy)$/

interface Program {
  readonly path: string
  /** Changes when the file is replaced. */
  readonly stamp: string
  readonly majorVersion: number
  /** The providers that it is known to have. */
  readonly providers: Set<string>
}

/** A lego process with its server. */
interface Run {
  /** Resolves when the record has propagated. */
  readonly recorded: Promise<void>
  /** Resolves with the output, when the process has exited and its files are removed. */
  readonly exited: Promise<string>
  readonly endChallenge: () => void
}

/** Creates TXT records with the host's lego, version 4 or 5. Credentials are passed only in its environment. */
export class Lego implements DnsSolver {
  #program: Program | null = null

  constructor(
    /** The daemon's. */
    private readonly env: NodeJS.ProcessEnv,
    private readonly modules: { readonly clock: Clock; readonly logger: Logger },
  ) {}

  /** Only a run shows this: `dnshelp` of Debian's 4.9.1 also lists the providers that the build lacks. */
  async checkProvider(provider: DnsProvider, signal: AbortSignal): Promise<void> {
    const program = await this.#find()
    if (program.providers.has(provider.name)) return
    const run = await this.#start(program, provider, { name: SERVER_NAME, token: '', accountKey: newKey() }, signal)
    const error = unknownProvider(await run.exited, provider)
    if (error) throw error
    program.providers.add(provider.name)
  }

  async withRecord<T>(
    provider: DnsProvider,
    challenge: DnsChallenge,
    signal: AbortSignal,
    use: () => Promise<T>,
  ): Promise<T> {
    const { clock, logger } = this.modules
    const run = await this.#start(await this.#find(), provider, challenge, signal)
    const output = await Promise.race([run.recorded, run.exited])
    if (typeof output === 'string') throw legoFailure(output, provider, challenge.name)
    try {
      await clock.sleep(provider.propagationWaitMs, signal)
      return await use()
    } finally {
      run.endChallenge()
      if (/cleaning up failed/i.test(await run.exited))
        logger.warn('lego failed to remove a TXT record', { record: `_acme-challenge.${challenge.name}` })
    }
  }

  async #find(): Promise<Program> {
    for (const dir of (this.env.PATH ?? '').split(':').filter(isAbsolute)) {
      const path = join(dir, 'lego')
      const file = await stat(path).catch(() => null)
      if (!file?.isFile()) continue
      const stamp = `${path} ${file.ino} ${file.ctimeMs}`
      if (this.#program?.stamp === stamp) return this.#program
      const { stdout } = await promisify(execFile)(path, ['--version'], { env: {}, timeout: LEGO_CHECK_MS }).catch(
        (caught: unknown) => Promise.reject(cannotRun(path, caught, 'make it executable, or install it again')),
      )
      // Debian's 4.9.1 calls itself "dev".
      const majorVersion = Number.parseInt(versionIn(stdout.replace('version v', 'version ')) ?? '4', 10)
      this.#program = { path, stamp, majorVersion, providers: new Set() }
      return this.#program
    }
    throw legoMissing()
  }

  /** After an abort, lego is not killed: it finds the server closed, removes the record and exits. */
  async #start(program: Program, provider: DnsProvider, challenge: DnsChallenge, signal: AbortSignal): Promise<Run> {
    const { clock } = this.modules
    const dir = await memoryDirectory().catch((caught: unknown) =>
      Promise.reject(cannotRun(program.path, caught, `mount a writable tmpfs at ${MEMORY_DIR}`)),
    )
    const removeFiles = (): Promise<void> => rm(dir, { recursive: true, force: true, maxRetries: 3 })
    const { promise: recorded, resolve: onRecord } = Promise.withResolvers<void>()
    let server: LegoServer | undefined
    let log: FileHandle | undefined
    const run = async (): Promise<string> => {
      try {
        const keepMs = provider.propagationWaitMs + 2 * ACME_POLL_TIMEOUT_MS
        server = await LegoServer.start({ challenge, keepMs, onOrder: removeFiles, onRecord }, clock)
        await writeAccount(dir, program, server, challenge.accountKey)
        await writeFile(join(dir, 'root.pem'), server.root)
        // With a pipe, lego would die of SIGPIPE when the daemon ends, and leave the record.
        log = await open(join(dir, 'output'), 'w+', 0o600)
        const env = {
          ...Object.fromEntries(Object.entries(this.env).filter(([name]) => INHERITED.test(name))),
          ...provider.variables,
          LEGO_CA_CERTIFICATES: join(dir, 'root.pem'),
          LEGO_CA_SERVER_NAME: SERVER_NAME,
        }
        const flags = ['--path', dir, '--server', server.directory, '--domains', challenge.name]
        signal.throwIfAborted()
        const args = commandLine(program.majorVersion, provider, flags)
        const child = spawn(program.path, args, { cwd: '/', env, stdio: ['ignore', log.fd, log.fd] })
        const timeoutMs = challenge.token === '' ? LEGO_CHECK_MS : LEGO_TIMEOUT_MS
        const timer = clock.after(timeoutMs, () => child.kill('SIGKILL'))
        child.on('exit', () => timer.cancel()).on('error', () => timer.cancel())
        await once(child, 'exit', { signal })
        const { buffer, bytesRead } = await log.read(Buffer.alloc(OUTPUT_BYTES_MAX), 0, OUTPUT_BYTES_MAX, 0)
        return buffer.toString('utf8', 0, bytesRead) + (child.killed ? `(killed after ${timeoutMs / 1000} s)` : '')
      } catch (caught) {
        signal.throwIfAborted()
        throw cannotRun(program.path, caught, `check the free memory, and the space in ${MEMORY_DIR}`)
      } finally {
        server?.close()
        await log?.close()
        await removeFiles()
      }
    }
    return { recorded, exited: run(), endChallenge: () => server?.endChallenge() }
  }
}

const cannotRun = (path: string, caught: unknown, remedy: string): AcmeError =>
  new AcmeError('refused', `cannot run ${path}: ${printable((caught as Error).message.trim(), 200)}; ${remedy}`)

async function memoryDirectory(): Promise<string> {
  if ((await statfs(MEMORY_DIR)).type !== TMPFS_MAGIC) throw new Error(`${MEMORY_DIR} is not in memory`)
  return mkdtemp(join(MEMORY_DIR, 'shoal-lego-'))
}

/** The record's value depends on the account key. Version 4.9 reads that only in SEC 1 format. */
async function writeAccount(dir: string, program: Program, server: LegoServer, accountKey: string): Promise<void> {
  const accountDir = join(dir, 'accounts', new URL(server.directory).host.replace(':', '_'), ACCOUNT)
  const keyDir = program.majorVersion < 5 ? join(accountDir, 'keys') : accountDir
  await mkdir(keyDir, { recursive: true })
  await writeFile(join(accountDir, 'account.json'), JSON.stringify({ email: ACCOUNT }))
  const key = createPrivateKey(accountKey).export({ type: 'sec1', format: 'pem' })
  await writeFile(join(keyDir, `${ACCOUNT}.key`), key, { mode: 0o600 })
}

/** Returns lego's arguments. Version 5 has moved most global flags to the command, and renamed those for propagation. */
export function commandLine(majorVersion: number, provider: DnsProvider, given: readonly string[]): string[] {
  const resolvers = provider.resolvers.flatMap((address) => ['--dns.resolvers', address.replace(/\]$/, ']:53')])
  const flags = [...given, '--accept-tos', '--email', ACCOUNT, '--dns', provider.name, ...resolvers]
  const hasFixedWait = provider.propagationWaitMs > 0
  if (majorVersion < 5) return [...flags, ...(hasFixedWait ? ['--dns.disable-cp'] : []), 'run']
  // By default, version 5 also waits for the record at the recursive resolvers. Those cache an earlier record or its
  // absence, and the CA does not ask them. lego refuses the two flags together.
  const propagation = hasFixedWait ? '--dns.propagation.wait=1s' : '--dns.propagation.disable-rns'
  return ['--log.format=text', 'run', ...flags, propagation]
}
