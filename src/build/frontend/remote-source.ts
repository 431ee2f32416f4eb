import { posix } from 'node:path'
import type { CopyItemSpec, GitStep } from '../graph.js'
import type { CopyInstruction } from './instructions.js'
import { dockerfileError } from './source-error.js'
import type { StagePlan } from './stage-plan.js'
import { parseBoolean } from './values.js'

const HTTP_MODE = 0o600
const GIT_AT = /^[\w.-]+@[\w.-]+:/

/** Whether a source of ADD, or a context, is a repository or a file on a server; null if it is neither. */
export function remoteKind(text: string): 'git' | 'http' | null {
  if (/^(?:git|ssh):\/\//i.test(text) || GIT_AT.test(text)) return 'git'
  if (!/^https?:\/\//i.test(text)) return null
  return /^[^?#]*\.git(?:[?#]|$)/.test(text) ? 'git' : 'http'
}

type GitSource = Pick<GitStep, 'url' | 'ref' | 'folder' | 'checksum'> & { readonly keepsGitDir: boolean | null }

/**
 * Parses URL[?ref=...&subdir=...][#REF[:FOLDER]].
 *
 * @throws invalid `badDockerfile`
 */
export function readGitUrl(text: string): GitSource {
  const [, url = '', query = '', fragment = ''] = /^([^?#]*)(?:\?([^#]*))?(?:#(.*))?$/s.exec(text) ?? []
  const [first = '', ...more] = fragment.split(':')
  const found = new Map<string, string>()
  const set = (key: string, value: string): void => {
    const before = found.get(key) ?? ''
    if (before !== '' && before !== value) throw dockerfileError(`${key} conflicts: "${before}" vs "${value}"`)
    found.set(key, value)
  }
  set('ref', first)
  set('subdir', posix.resolve('/', more.join(':')).slice(1))
  for (const [key, value] of new URLSearchParams(query)) {
    if (value === '' && key !== 'keep-git-dir') throw dockerfileError(`query "${key}" has no value`)
    if (key === 'ref' || key === 'subdir' || key === 'checksum') set(key, value)
    else if (key === 'commit') set('checksum', value)
    else if (key === 'tag') set('ref', value.startsWith('refs/tags/') ? value : `refs/tags/${value}`)
    else if (key === 'branch') set('ref', value.startsWith('refs/heads/') ? value : `refs/heads/${value}`)
    else if (key === 'keep-git-dir') set(key, String(parseBoolean(key, value || 'true')))
    else throw dockerfileError(`unexpected query "${key}"`)
  }
  const ref = found.get('ref') ?? ''
  // These texts become arguments of git, and the host one of ssh, so none may look like a flag.
  if (ref.startsWith('-')) throw dockerfileError(`invalid refspec: ${ref}`)
  if (/^-|@-|:\/\/-/.test(url)) throw dockerfileError(`invalid repository URL: ${url}`)
  const keeps = found.get('keep-git-dir')
  return {
    url,
    ref,
    folder: found.get('subdir') ?? '',
    checksum: found.get('checksum') ?? null,
    keepsGitDir: keeps === undefined ? null : keeps === 'true',
  }
}

/** The last part of a URL's path. */
export function fileName(url: string): string {
  let { pathname } = URL.canParse(url) ? new URL(url) : { pathname: '' }
  try {
    pathname = decodeURIComponent(pathname)
  } catch {
    // The name is not escaped, and is used as it is.
  }
  const name = posix.basename(pathname)
  return /^\.{0,2}$|\0/.test(name) ? '__unnamed__' : name
}

interface RemoteSource {
  readonly source: string
  readonly kind: 'git' | 'http'
  readonly checksum: string | null
}

/** Adds a source of ADD that does not come from the client. */
export function addRemote(
  plan: StagePlan,
  step: CopyInstruction,
  { source, kind, checksum }: RemoteSource,
): CopyItemSpec {
  const common = { name: plan.stepName(), range: step.range, ignoreCache: plan.ignoreCache }
  const { steps } = plan.scope
  const item = { type: 'path', hasWildcards: false, keepsParents: false, exclude: step.exclude } as const
  if (kind === 'http') {
    const filename = fileName(source)
    if (checksum !== null && !/^sha256:[0-9a-f]{64}$/.test(checksum))
      throw dockerfileError(`invalid checksum digest format: ${checksum}; use sha256: and 64 hexadecimal digits`)
    const file = { url: source, filename, checksum, mode: HTTP_MODE, uid: 0, gid: 0 }
    const from = steps.add({ ...common, kind: 'http', ...file })
    return { ...item, from, path: filename, unpacks: step.unpacks ?? false }
  }
  const git = readGitUrl(source)
  if (git.keepsGitDir !== null && step.keepsGitDir !== null && git.keepsGitDir !== step.keepsGitDir)
    throw dockerfileError('inconsistent keep-git-dir configuration')
  if (git.checksum !== null && checksum !== null && git.checksum !== checksum)
    throw dockerfileError(`checksum mismatch "${checksum}" != "${git.checksum}"`)
  const keepsGitDir = git.keepsGitDir ?? step.keepsGitDir ?? false
  const from = steps.add({ ...common, kind: 'git', ...git, keepsGitDir, checksum: git.checksum ?? checksum })
  return { ...item, from, path: '', unpacks: false }
}
