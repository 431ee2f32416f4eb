import { spawn } from 'node:child_process'
import { mkdir } from 'node:fs/promises'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import type { BackupRepository } from '#proto'
import { type Clock, internal, type Timer, unavailable } from '../../common/index.js'
import { DAMAGED_FILE_RETRIES_MAX, INTERRUPT_GRACE_MS, OUTPUT_BYTES_MAX, STDERR_CHARS_MAX } from './options.js'
import { damagedFileIn, isPermanent, isRetry, resticError } from './restic-errors.js'
import { recordProcess } from './restic-processes.js'
import { explainByVersion } from './restic-too-old.js'

/** How restic runs on this host. */
export interface ResticHost {
  readonly clock: Clock
  /** For restic's cache and temporary files. */
  readonly cacheDir: string
  /** Where running processes are recorded for the next daemon. */
  readonly processDir: string
  /** The daemon's environment. restic gets only the search path, proxies and CA certificates from it. */
  readonly env: Readonly<Record<string, string | undefined>>
}

/** One call of restic. */
export interface ResticCall {
  readonly args: readonly string[]
  readonly signal: AbortSignal
  /** In ms, from the start or the last call of `onProgress`. */
  readonly timeoutMs: number
  /** After how many repeated requests to give up; by default restic decides. */
  readonly retriesMax?: number
  readonly cwd?: string
  /** The value of RESTIC_FEATURES. restic refuses those that it does not know. */
  readonly features?: string
  /** Whether to give up at this line of the standard error. */
  readonly stopsAt?: (line: string) => boolean
  readonly stdin?: AsyncIterable<Uint8Array> | Iterable<Uint8Array>
  /** Gets every line of the standard error, of which messages have only the end. */
  readonly onErrorLine?: (line: string) => void
  /** Reads the output to its end. Without it, the output is the call's result. */
  readonly read?: (stdout: Readable, onProgress: () => void) => Promise<void>
}

/** A call with the defaults of its repository. */
export type RepositoryCall = Pick<ResticCall, 'args'> & Partial<ResticCall>

/** restic on one repository. */
export interface ResticCommands {
  run(call: RepositoryCall): Promise<Buffer>
  /** For commands that lock the repository. */
  runLocked(call: RepositoryCall): Promise<void>
  /** Removes snapshots, but not their data. */
  forget(ids: readonly string[]): Promise<void>
  hasVersion(major: number, minor: number): Promise<boolean>
}

const INHERITED = /^(PATH|SSL_CERT_(FILE|DIR)|(HTTPS?|NO)_PROXY|(https?|no)_proxy)$/

/**
 * Runs restic 0.14 or later on a repository. Password and credentials are passed in the environment, which only root
 * can read. Settles when the process has ended.
 *
 * @throws the signal's reason; unavailable `resticMissing`, `resticTooOld`; the errors of `resticError`
 */
export async function runRestic(host: ResticHost, repository: BackupRepository, call: ResticCall): Promise<Buffer> {
  const { clock, cacheDir } = host
  await mkdir(cacheDir, { recursive: true, mode: 0o700 })
  call.signal.throwIfAborted()
  const env = { ...environment(host, repository), RESTIC_FEATURES: call.features }
  const child = spawn('restic', call.args, { cwd: call.cwd ?? '/', env })
  const removeRecord = recordProcess(host.processDir, child.pid)
  const exited = new Promise<number | null>((resolve, reject) => child.on('error', reject).on('close', resolve))

  let kill: Timer | undefined
  let failure: unknown
  const interrupt = (reason?: unknown): void => {
    if (kill) return
    failure = reason
    child.kill('SIGINT')
    kill = clock.after(INTERRUPT_GRACE_MS, () => child.kill('SIGKILL'))
  }
  const onAbort = (): void => interrupt(call.signal.reason)
  call.signal.addEventListener('abort', onAbort)

  let timeout: Timer | undefined
  let stderr = ''
  const onProgress = (): void => {
    timeout?.cancel()
    const message = `no answer from ${repository.url} within ${call.timeoutMs / 1000} s: check the target and the network`
    // If restic has reported failed requests, they are the better explanation.
    timeout = clock.after(call.timeoutMs, () =>
      interrupt(isRetry(stderr) ? undefined : unavailable('targetUnreachable', message, { isTimeout: true })),
    )
  }
  onProgress()

  const givesUpAt = retryLimit(call)
  createInterface({ input: child.stderr }).on('line', (line) => {
    if (kill) return
    call.onErrorLine?.(line)
    stderr = `${stderr}${line}\n`.slice(-STDERR_CHARS_MAX)
    if (call.stopsAt?.(line) || (isRetry(line) && givesUpAt(line))) interrupt()
  })

  const chunks: Buffer[] = []
  let endOfOutputError: unknown
  const reading = (call.read?.(child.stdout, onProgress) ?? collect(child.stdout, chunks)).catch((e: unknown) => {
    // If the output has broken off, restic's own error has the cause.
    if (child.stdout.readableEnded) endOfOutputError = e
    else interrupt(e)
    child.stdout.destroy()
  })
  // If restic ends first, its status says why. A source that fails is reported by the caller, who owns it.
  let isInputComplete = true
  pipeline(call.stdin ?? [], child.stdin).catch(() => {
    isInputComplete = call.stdin === undefined
  })

  try {
    const status = await exited
    await reading
    if (failure) throw failure
    if (status === 0 && !kill && endOfOutputError) throw endOfOutputError
    if (status === 0 && !kill && isInputComplete) return Buffer.concat(chunks)
    const { url } = repository
    const error = resticError({ command: call.args[0]!, status, stderr: redact(stderr, repository), url, cacheDir })
    throw await explainByVersion(error, host.env.PATH)
  } catch (e) {
    if ((e as NodeJS.ErrnoException).code !== 'ENOENT') throw e
    throw unavailable('resticMissing', 'restic is not installed: install it with "apt install restic"')
  } finally {
    call.signal.removeEventListener('abort', onAbort)
    timeout?.cancel()
    kill?.cancel()
    removeRecord()
  }
}

/** Counts the lines with which restic announces a retry, and says when to give up. */
function retryLimit({ retriesMax = Number.POSITIVE_INFINITY }: ResticCall): (line: string) => boolean {
  let retries = 0
  const retriesByFile = new Map<string, number>()
  return (line) => {
    const file = damagedFileIn(line)
    const ofFile = file ? (retriesByFile.get(file) ?? 0) + 1 : 0
    if (file) retriesByFile.set(file, ofFile)
    return isPermanent(line) || ++retries >= retriesMax || ofFile > DAMAGED_FILE_RETRIES_MAX
  }
}

function environment({ env, cacheDir }: ResticHost, repository: BackupRepository): NodeJS.ProcessEnv {
  return {
    ...Object.fromEntries(Object.entries(env).filter(([name]) => INHERITED.test(name))),
    ...repository.credentials,
    RESTIC_REPOSITORY: repository.url,
    RESTIC_PASSWORD: repository.password,
    RESTIC_CACHE_DIR: cacheDir,
    RESTIC_PROGRESS_FPS: '2',
    TMPDIR: cacheDir,
    // Retention counts days and weeks in the local time zone, which must not change when a volume moves.
    TZ: 'UTC',
  }
}

async function collect(stdout: Readable, chunks: Buffer[]): Promise<void> {
  let bytes = 0
  for await (const chunk of stdout as AsyncIterable<Buffer>) {
    bytes += chunk.length
    if (bytes > OUTPUT_BYTES_MAX) throw internal('outputTooLarge', `restic's output is above ${OUTPUT_BYTES_MAX} bytes`)
    chunks.push(chunk)
  }
}

/** A server may quote credentials in its refusal. */
function redact(text: string, { password, credentials }: BackupRepository): string {
  const secrets = Object.entries(credentials).flatMap(([name, value]) => (name.endsWith('REGION') ? [] : [value]))
  // A value as short as "s3" would also be found in restic's own words.
  return [password, ...secrets].filter((s) => s.length >= 8).reduce((rest, s) => rest.replaceAll(s, '***'), text)
}
