import { spawn } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { unavailable } from '../../common/index.js'
import { INSTALL_WIREGUARD } from '../../common/rules/data-path.js'
import { programPath } from '../find-program.js'

/** How long a program may take, in ms. */
const PROGRAM_TIMEOUT_MS = 20_000

/** The only directory that Ubuntu's AppArmor profile lets `wg` read, from 25.04 on. */
const APPARMOR_DIR = '/etc/wireguard'

/** Configures interfaces with `wg syncconf`, by a file that only root can read and that is removed afterwards. */
export class WireGuardConfigurator {
  #dir: string

  /** The file has the private key, so `runDir`, which is in memory, is preferred. */
  constructor(
    runDir: string,
    private readonly options: { readonly program?: string; readonly fallbackDir?: string } = {},
  ) {
    this.#dir = runDir
  }

  /** @throws unavailable `tunnel` */
  async configure(name: string, config: string): Promise<void> {
    const { fallbackDir = APPARMOR_DIR } = this.options
    try {
      await this.#syncconf(this.#dir, { name, config })
    } catch (caught) {
      // The exit status of wg does not say why it has failed.
      if (this.#dir === fallbackDir) throw caught
      try {
        mkdirSync(fallbackDir, { recursive: true, mode: 0o700 })
      } catch {
        throw caught
      }
      await this.#syncconf(fallbackDir, { name, config })
      this.#dir = fallbackDir
    }
  }

  async #syncconf(dir: string, { name, config }: { name: string; config: string }): Promise<void> {
    // Not NAME.conf, which wg-quick would take for an interface of its own.
    const file = join(dir, `.${name}.tmp`)
    rmSync(file, { force: true })
    try {
      writeFileSync(file, config, { mode: 0o600 })
      await runTool(this.options.program ?? 'wg', ['syncconf', name, file])
    } finally {
      rmSync(file, { force: true })
    }
  }
}

/** Runs `wg` or `wireguard-go`. @throws unavailable `tunnel`, with the program's message */
export async function runTool(program: string, args: readonly string[]): Promise<void> {
  const path = (await programPath(program)) ?? program
  await new Promise<void>((resolve, reject) => {
    const child = spawn(path, args, { stdio: ['ignore', 'ignore', 'pipe'], timeout: PROGRAM_TIMEOUT_MS })
    let stderr = ''
    child.stderr.on('data', (d) => {
      stderr += d
    })
    child.on('error', (e: NodeJS.ErrnoException) =>
      reject(e.code === 'ENOENT' ? unavailable('tunnel', `${program} is not installed: ${INSTALL_WIREGUARD}`) : e),
    )
    // wireguard-go keeps its standard error open in the background. After a failure, the whole message is waited for.
    child.on('exit', (code) => code === 0 && resolve())
    child.on('close', (code) =>
      reject(unavailable('tunnel', `${program} ${args.join(' ')}: ${stderr.trim() || `exit status ${code}`}`)),
    )
  })
}
