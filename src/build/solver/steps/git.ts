import { readdir, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { internal, invalid } from '../../../common/index.js'
import { removeTree } from '../../../common/remove-tree.js'
import { checkOut, type GitOptions, runGit } from '../../context/git.js'
import type { OptionalProxy } from '../../context/remote.js'
import type { GitStep } from '../../graph.js'
import type { StepRun } from '../deps.js'
import { digestOfJson, type Tree } from '../tree.js'
import { openAgent } from './ssh-agent.js'

const COMMIT = /^[0-9a-f]{40}$/

/** Gets the files of a repository at one commit. They are only fetched if the cache does not have that commit. */
export async function fetchRepository(o: StepRun, step: GitStep, proxy: OptionalProxy): Promise<Tree> {
  const { cache } = o.parts
  const access = await openAccess(o, step.url)
  const options = { env: access.env, proxy, signal: o.signal }
  try {
    const commit = await commitOf(step, options)
    if (step.checksum && !commit.startsWith(step.checksum))
      throw invalid('commitMismatch', `expected checksum to match ${step.checksum}, got ${commit}`, { url: step.url })
    const key = `git:${digestOfJson([step.url, commit, step.folder, step.keepsGitDir])}`
    const id = (step.ignoreCache ? null : cache.find(key)) ?? (await fetchCommit(o, step, key, options))
    return { id: digestOfJson([id]), layers: [{ cached: id }], isSource: true }
  } finally {
    await access.close()
  }
}

/** Asks the remote for the commit that the reference stands for. */
async function commitOf({ url, ref }: GitStep, options: GitOptions): Promise<string> {
  if (COMMIT.test(ref)) return ref
  const name = ref || 'HEAD'
  const lines = (await runGit(['ls-remote', '--', url, name, `${name}^{}`], options))
    .split('\n')
    .map((line) => line.split('\t') as [string, string?])
  const find = (wanted: string): string | undefined => lines.find(([, found]) => found === wanted)?.[0]
  // An annotated tag is an object of its own, which points to the commit.
  const commit =
    find(`refs/tags/${name}^{}`) ??
    find(`${name}^{}`) ??
    find(`refs/heads/${name}`) ??
    find(`refs/tags/${name}`) ??
    find(name)
  if (!commit) throw internal('gitFailed', `repository ${url} has no reference ${name}`, { remote: url, ref })
  return commit
}

async function fetchCommit(o: StepRun, step: GitStep, key: string, options: GitOptions): Promise<string> {
  const { cache, store } = o.parts
  const clone = await cache.layers.begin()
  const draft = await cache.layers.begin()
  try {
    const source = { remote: step.url, ref: step.ref || 'HEAD', directory: step.folder }
    const directory = await checkOut(source, clone.path, o.signal, options)
    if (!step.keepsGitDir) await dropGitFiles(clone.path)
    await store.tool.run('copy', ['--root', draft.path, '--to', '/', '--links', '--from', directory, '--', '.'])
    return await cache.commit(draft, { type: 'source.git.checkout', description: step.url, key, parents: [] })
  } catch (caught) {
    await cache.layers.discard(draft)
    throw caught
  } finally {
    await cache.layers.discard(clone)
  }
}

/** Removes .git. Submodules have a file of that name, which is removed too. */
async function dropGitFiles(root: string): Promise<void> {
  const hasModules = await stat(join(root, '.gitmodules')).then(
    () => true,
    () => false,
  )
  await removeTree(join(root, '.git'))
  if (!hasModules) return
  for (const entry of await readdir(root, { recursive: true, withFileTypes: true }))
    if (entry.name === '.git' && entry.isFile()) await rm(join(entry.parentPath, entry.name))
}

interface Access {
  readonly env: NodeJS.ProcessEnv
  close(): Promise<unknown>
}

/**
 * Access to private repositories: the client's SSH agent, or its secret GIT_AUTH_TOKEN. The secret is only passed in
 * the environment, so that no list of processes shows it.
 */
async function openAccess(o: StepRun, url: string): Promise<Access> {
  if (!/^https?:\/\//.test(url)) {
    const agent = (await o.client.hasAgent('default')) ? await openAgent(o, 'default') : null
    if (!agent) return { env: {}, close: async () => {} }
    const ssh = 'ssh -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=/dev/null'
    return { env: { SSH_AUTH_SOCK: agent.path, GIT_SSH_COMMAND: ssh }, close: agent.close }
  }
  const { origin, host } = new URL(url)
  const token = (await o.client.secret(`GIT_AUTH_TOKEN.${host}`)) ?? (await o.client.secret('GIT_AUTH_TOKEN'))
  if (!token) return { env: {}, close: async () => {} }
  const basic = Buffer.from(`x-access-token:${Buffer.from(token).toString('utf8').trim()}`).toString('base64')
  const env = {
    GIT_CONFIG_COUNT: '1',
    GIT_CONFIG_KEY_0: `http.${origin}/.extraheader`,
    GIT_CONFIG_VALUE_0: `Authorization: Basic ${basic}`,
  }
  return { env, close: async () => {} }
}
