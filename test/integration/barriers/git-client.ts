import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { netnsPath } from '../../../src/lab/kernel.js'
import type { LabHost } from '../support.js'

/** Longer than a response can wait for a standby at its start and at its end, in ms. */
const TIMEOUT_MS = 60_000

/** Pushes new branches with the real `git`. */
export class GitClient {
  constructor(
    private readonly directory: string,
    private readonly domain: string,
  ) {}

  /** Pushes a new commit through the host's gateway. Resolves with whether `git push` has exited with 0. */
  async push(host: LabHost, branch: string): Promise<boolean> {
    const env = { PATH: process.env.PATH, GIT_CONFIG_NOSYSTEM: '1', GIT_DIR: this.directory }
    const settings = ['user.name=soak', `user.email=soak@${this.domain}`, `http.extraHeader=Host: ${this.domain}`]
    const command = [`--net=${netnsPath(host.netns)}`, 'git', ...settings.flatMap((setting) => ['-c', setting])]
    const git = (...args: string[]) =>
      promisify(execFile)('nsenter', [...command, ...args], { env, timeout: TIMEOUT_MS })
    await git('init', '--quiet', '--bare')
    const tree = await git('write-tree')
    const commit = await git('commit-tree', '-m', branch, tree.stdout.trim())
    const url = `http://${host.address}/cgi-bin/git/repository`
    const pushed = git('push', url, `${commit.stdout.trim()}:refs/heads/${branch}`)
    return pushed.then(
      () => true,
      () => false,
    )
  }
}
