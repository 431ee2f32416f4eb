import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { access, readFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Logger } from '../../common/log.js'
import { DEFAULT_PROFILE, profileText } from './apparmor-profile.js'

/** The name by which users ask for the default profile of the engine. */
const DOCKER_DEFAULT = 'docker-default'
const UNCONFINED = 'unconfined'
/** How long the parser may take, in ms. On an idle machine it takes 50 ms. */
const PARSER_TIMEOUT_MS = 60_000

/** The parts of the host that profiles need. */
export interface AppArmorHost {
  /** The directory of apparmorfs, which exists only while AppArmor is on. */
  readonly dir: string
  /** The parent of the parser's include and ABI directories. */
  readonly policyDir: string
  /** Compiles a profile, and loads it in place of the one with the same name. Rejects with the parser's message. */
  readonly load: (text: string) => Promise<void>
}

/** The profiles under which containers run. On a host without AppArmor, nothing here has an effect. */
export class AppArmor {
  #warning = ''
  #loading: Promise<boolean> | null = null

  constructor(
    private readonly logger: Logger,
    private readonly host: AppArmorHost = HOST,
  ) {}

  /** Why containers that should have the default profile run without it; "" while they have it. */
  get warning(): string {
    return this.#warning
  }

  /** Whether AppArmor is enabled on this host. Synchronous, since securityfs does no I/O. */
  get isEnabled(): boolean {
    return existsSync(join(this.host.dir, 'profiles'))
  }

  /** Loads the default profile, in place of an older one with the same name: this version may have changed it. */
  async start(): Promise<void> {
    if (this.isEnabled) await this.#load()
  }

  /** The profile to start a container under; "" on a host without AppArmor. `requested`: the user's choice, or "". */
  async profileFor(requested: string, privileged: boolean): Promise<string> {
    if (!this.isEnabled) return ''
    if (requested === '' && privileged) return UNCONFINED
    return this.ensureLoaded(requested === '' || requested === DOCKER_DEFAULT ? DEFAULT_PROFILE : requested)
  }

  /**
   * Reloads the profile if it is missing, and returns it. Other programs unload profiles (package upgrades,
   * `aa-teardown`), and ours is not in a policy directory from which it would be reloaded.
   */
  async ensureLoaded(profile: string): Promise<string> {
    if (profile !== DEFAULT_PROFILE || (await this.#isLoaded()) || (await this.#load())) return profile
    return UNCONFINED
  }

  async #isLoaded(): Promise<boolean> {
    const loaded = await readFile(join(this.host.dir, 'profiles'), 'utf8')
    return loaded.startsWith(`${DEFAULT_PROFILE} (`) || loaded.includes(`\n${DEFAULT_PROFILE} (`)
  }

  #load(): Promise<boolean> {
    this.#loading ??= this.#loadNow().finally(() => {
      this.#loading = null
    })
    return this.#loading
  }

  async #loadNow(): Promise<boolean> {
    try {
      const abi = await access(join(this.host.policyDir, 'abi/3.0')).then(
        () => true,
        () => false,
      )
      await this.host.load(profileText({ daemon: await ownProfile(), abi }))
      this.#warning = ''
      return true
    } catch (caught) {
      const { code, message } = caught as NodeJS.ErrnoException
      const reason =
        code === 'ENOENT'
          ? 'apparmor_parser not found; install the package apparmor'
          : `apparmor_parser failed: ${message.trim().replaceAll('\n', '; ')}`
      const warning = `containers run without an AppArmor profile: ${reason}`
      // Logged once, not at each container start.
      if (warning !== this.#warning) this.logger.warn(warning)
      this.#warning = warning
      return false
    }
  }
}

const HOST: AppArmorHost = {
  dir: '/sys/kernel/security/apparmor',
  policyDir: '/etc/apparmor.d',
  load: (text) =>
    new Promise((resolve, reject) => {
      // The parser's cache would only help for a profile in a file.
      const args = ['--replace', '--skip-cache']
      // The parser is in /sbin, which a user's PATH may lack.
      const env = { ...process.env, PATH: `${process.env.PATH ?? ''}:/usr/sbin:/sbin` }
      const parser = execFile('apparmor_parser', args, { env, timeout: PARSER_TIMEOUT_MS }, (error, _out, stderr) => {
        if (!error) resolve()
        else if ((error as NodeJS.ErrnoException).code === 'ENOENT') reject(error)
        else reject(new Error(stderr || error.message))
      })
      // Ignore EPIPE: a parser that exits early reports the cause on stderr.
      parser.stdin!.on('error', () => {})
      parser.stdin!.end(text)
    }),
}

/** The profile that this process runs under, as "unconfined" or "NAME (enforce)". */
async function ownProfile(): Promise<string> {
  for (const file of ['apparmor/current', 'current'])
    try {
      return (await readFile(`/proc/self/attr/${file}`, 'utf8')).trim().replace(/ \([a-z]+\)$/, '') || UNCONFINED
    } catch {
      // Before Linux 5.8 only the second file exists. It is AppArmor's, unless another module has it.
    }
  return UNCONFINED
}
