import { execFile } from 'node:child_process'
import { stat } from 'node:fs/promises'
import { promisify } from 'node:util'
import { internal, invalid } from '../../common/index.js'
import { resolveInRoot } from '../../engine/index.js'
import { fetchThrough, type OptionalProxy } from './remote.js'

const run = promisify(execFile)
const OUTPUT_BYTES_MAX = 1024 * 1024

/** Whether the text is an http or https URL. */
export const isUrl = (text: string): boolean => /^https?:\/\//.test(text)
/** Whether the text is the address of a git repository. */
export const isGitUrl = (text: string): boolean =>
  (isUrl(text) && /\.git(?:#.+)?$/.test(text)) || /^(?:git:\/\/|github\.com\/|git@)/.test(text)

/** Which part of a repository is wanted. */
export interface GitSource {
  readonly remote: string
  readonly ref: string
  /** "" for the whole repository. */
  readonly directory: string
}

/** Reads REMOTE[#[REF][:DIRECTORY]]. @throws invalid `badGitUrl` */
export function readGitUrl(text: string): GitSource {
  const url = /^(?:https?|git|ssh|git\+ssh):\/\/|^git@/.test(text) ? text : `https://${text}`
  const at = url.indexOf('#')
  const [remote, fragment] = at < 0 ? [url, ''] : [url.slice(0, at), url.slice(at + 1)]
  if (!remote.startsWith('git@') && !URL.canParse(remote))
    throw invalid('badGitUrl', `"${text}" is not a valid repository URL`)
  const colon = fragment.indexOf(':')
  const [ref, directory] = colon < 0 ? [fragment, ''] : [fragment.slice(0, colon), fragment.slice(colon + 1)]
  if (ref.startsWith('-')) throw invalid('badGitUrl', `invalid refspec: ${ref}`)
  return { remote, ref: ref || 'master', directory }
}

/** Whether the server supports shallow clones. Servers of git's dumb HTTP protocol do not. */
async function supportsShallowClone(remote: string, { signal, proxy }: GitOptions): Promise<boolean> {
  if (!isUrl(remote)) return true
  try {
    const answer = await fetchThrough(proxy, `${remote}/info/refs?service=git-upload-pack`, { signal })
    await answer.body?.cancel()
    return answer.ok && answer.headers.get('content-type') === 'application/x-git-upload-pack-advertisement'
  } catch {
    return false // the fetch itself will report the reason
  }
}

/** How git is run. */
export interface GitOptions {
  readonly signal: AbortSignal
  readonly cwd?: string
  /** Variables that replace the daemon's own. */
  readonly env?: NodeJS.ProcessEnv
  readonly proxy?: OptionalProxy
}

/**
 * Runs git, and returns its output. Settings of users and of the system are not read, and submodules cannot be files of
 * this host.
 */
export async function runGit(args: readonly string[], o: GitOptions): Promise<string> {
  const env = { ...process.env, GIT_PROTOCOL_FROM_USER: '0', GIT_CONFIG_NOSYSTEM: '1', HOME: '/dev/null', ...o.env }
  try {
    const { stdout } = await run('git', ['-c', 'protocol.file.allow=never', ...args], {
      env: { ...env, ...o.proxy?.gitEnv, GIT_TERMINAL_PROMPT: '0' },
      signal: o.signal,
      maxBuffer: OUTPUT_BYTES_MAX,
      ...(o.cwd === undefined ? {} : { cwd: o.cwd }),
    })
    return stdout
  } catch (cause) {
    if (o.signal.aborted) throw o.signal.reason
    const { code, stderr = '', message } = cause as Error & { code?: unknown; stderr?: string }
    const why = code === 'ENOENT' ? 'the program git is not installed on this host' : stderr.trim() || message
    throw internal('gitFailed', why, {}, { cause })
  }
}

/** Fetches the repository's tree into `into`. Resolves with the context's directory. */
export async function checkOut(
  source: GitSource,
  into: string,
  signal: AbortSignal,
  access: Pick<GitOptions, 'env' | 'proxy'> = {},
): Promise<string> {
  for (const word of [source.remote, source.ref])
    if (word.startsWith('-')) throw invalid('badGitUrl', `invalid refspec: ${word}`, { remote: source.remote })
  const git = async (what: string, ...args: string[]): Promise<void> => {
    try {
      await runGit(args, { ...access, cwd: into, signal })
    } catch (cause) {
      if (signal.aborted) throw signal.reason
      throw internal('gitFailed', `${what}: ${(cause as Error).message}`, { remote: source.remote }, { cause })
    }
  }
  const depth = (await supportsShallowClone(source.remote, { ...access, signal })) ? ['--depth', '1'] : []
  await git(`failed to init repo at ${into}`, 'init')
  await git(`failed add origin repo at ${source.remote}`, 'remote', 'add', 'origin', source.remote)
  await git('error fetching', 'fetch', ...depth, 'origin', '--', source.ref)
  try {
    await git(`error checking out ${source.ref}`, 'checkout', source.ref)
  } catch (caught) {
    // There is no branch of that name, but a commit or another reference, which was fetched last.
    await git('error checking out', 'checkout', 'FETCH_HEAD').catch(() => {
      throw caught
    })
  }
  await git('error initializing submodules', 'submodule', 'update', '--init', '--recursive', '--depth=1')
  if (source.directory === '') return into
  const directory = await resolveInRoot(into, source.directory)
  const isDirectory = await stat(directory).then(
    (s) => s.isDirectory(),
    () => false,
  )
  if (!isDirectory)
    throw invalid('gitFailed', `error setting git context, not a directory: ${source.directory}`, { ...source })
  return directory
}
