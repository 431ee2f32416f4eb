import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import type { Rng } from '../../common/index.js'
import { intBetween, internal } from '../../common/index.js'
import {
  checkRelabel,
  containerLabels,
  freeLevel,
  type Labels,
  NO_LABELS,
  type PolicyContexts,
  parsePolicyContexts,
  sharedLabel,
} from '../spec/selinux-labels.js'

const run = promisify(execFile)

/** The labels that containers get with `--selinux-enabled`. On a host without SELinux, nothing here has an effect. */
export class Selinux {
  readonly #policy: PolicyContexts | null

  constructor(
    private readonly isRequested: boolean,
    private readonly rng: Rng,
    /** Where the file system with the policy is. */
    root = '/',
  ) {
    this.#policy = isRequested ? readPolicy(root) : null
  }

  get isEnabled(): boolean {
    return this.#policy !== null
  }

  /** Why wanted labels are not used; "" if they are used, or not wanted. */
  get warning(): string {
    return this.isRequested && !this.#policy
      ? 'selinux-enabled has no effect: SELinux is not enabled on this host, or has no policy for containers'
      : ''
  }

  /** The labels of a new container. `taken`: the levels of the others. @throws invalid `invalidLabel` */
  labels(options: readonly string[], taken: ReadonlySet<string>): Labels {
    if (!this.#policy) return NO_LABELS
    return containerLabels(
      this.#policy,
      options,
      freeLevel(taken, (below) => intBetween(this.rng, 0, below - 1)),
    )
  }

  /** Gives files the label of a container, or one for all containers, for `-v SOURCE:TARGET:Z` and `:z`. */
  async relabel(paths: readonly string[], mount: string, shared: boolean): Promise<void> {
    if (!this.#policy || mount === '') return
    for (const path of paths) checkRelabel(path)
    const label = shared ? sharedLabel(mount) : mount
    try {
      await run('chcon', ['--recursive', '--no-dereference', label, '--', ...paths])
    } catch (caught) {
      const { stderr = '', message } = caught as { stderr?: string; message: string }
      // A file system without labels is mounted with one for all its files.
      if (/Operation not supported/.test(stderr)) return
      throw internal('relabelFailed', `cannot label ${paths.join(', ')} as ${label}: ${stderr.trim() || message}`)
    }
  }
}

/** Null if the kernel runs without SELinux, or if no policy is loaded. */
function readPolicy(root: string): PolicyContexts | null {
  const text = (path: string): string => {
    try {
      return readFileSync(join(root, path), 'utf8')
    } catch {
      return ''
    }
  }
  const own = text('proc/self/attr/current').replace(/\0$/, '')
  if (text('sys/fs/selinux/enforce') === '' || own === 'kernel') return null
  const type = /^\s*SELINUXTYPE\s*=\s*(\S+)/m.exec(text('etc/selinux/config'))?.[1] ?? 'targeted'
  const contexts = text('usr/share/containers/selinux/contexts') || text(`etc/selinux/${type}/contexts/lxc_contexts`)
  const policy = parsePolicyContexts(contexts)
  return policy.file === '' ? null : policy
}
