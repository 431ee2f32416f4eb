import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { copyFile, mkdir, rm, stat, writeFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { unavailable } from '../../common/index.js'
import { toDebianVersion } from '../../common/shoal-version.js'
import { readIfPresent } from '../../common/state-files.js'
import { bootId } from '../../runtime/index.js'
import type { HostSupport, JobStatus, MaintenanceHost, PackageJob } from './contract.js'

const UNIT = 'shoal-upgrade.service'
const PACKAGE_TOP = '/usr/lib/shoal'
const COMMAND_TIMEOUT_MS = 60_000
/** The proxies of the daemon are those of its downloads. Its environment has those of daemon.json too. */
const PROXY_VARIABLES = ['http_proxy', 'https_proxy', 'no_proxy']

export interface SystemdHostOptions {
  /** Where this daemon is installed. */
  readonly top: string
  readonly packageDir: string
  /** Where the daemon reads its shutdown policy. */
  readonly execRoot: string
  /** In memory, so that a job can report a full disk. */
  readonly runDir: string
  readonly env: NodeJS.ProcessEnv
}

/** A host with systemd and apt. */
export class SystemdHost implements MaintenanceHost {
  constructor(private readonly options: SystemdHostOptions) {}

  async detect(): Promise<HostSupport> {
    const rebootUnsupported = await this.#whyNotService()
    const isPackage = resolve(this.options.top) === PACKAGE_TOP && existsSync('/var/lib/dpkg/info/shoal.list')
    const upgradeUnsupported = rebootUnsupported || (isPackage ? '' : 'Shoal was not installed by apt')
    // The hosts of a lab share a kernel, so each gets its boot id in a file.
    const labBootId = await readIfPresent(join(this.options.execRoot, 'boot-id'))
    return { bootId: labBootId ?? bootId(), rebootUnsupported, upgradeUnsupported }
  }

  /** Any other daemon, such as a lab's, does not own the machine, and would not start again after a reboot. */
  async #whyNotService(): Promise<string> {
    if (!existsSync('/run/systemd/system')) return 'the host does not run systemd'
    const pid = await run('systemctl', ['show', '--value', '-p', 'MainPID', 'shoald.service'])
    return Number(pid) === process.pid ? '' : 'its daemon is not the systemd unit shoald.service'
  }

  async rebootRequiredMs(): Promise<number> {
    const file = await stat('/run/reboot-required').catch(() => null)
    // Each update of the host writes the file again. Before Linux 5.18, tmpfs has no time of creation.
    return file ? Math.floor(file.birthtimeMs || file.mtimeMs) : 0
  }

  async startJob({ action, version, rollbackVersion, upload }: PackageJob): Promise<void> {
    const { top, packageDir, runDir, execRoot, env } = this.options
    await rm(runDir, { recursive: true, force: true })
    for (const dir of [runDir, packageDir]) await mkdir(dir, { recursive: true, mode: 0o700 })
    const script = join(runDir, 'upgrade.sh')
    await copyFile(join(top, 'packaging/upgrade.sh'), script)
    const proxies = PROXY_VARIABLES.flatMap((name) => {
      const value = env[name] || env[name.toUpperCase()]
      return value ? [`${name}=${value.replaceAll('\n', '')}\n`] : []
    })
    await writeFile(join(runDir, 'proxies'), proxies.join(''), { mode: 0o600 })
    await run('systemd-run', [
      `--unit=${UNIT}`,
      `--description=Shoal: ${action} version ${version}`,
      '--collect',
      '--quiet',
      '/bin/sh',
      script,
      action,
      toDebianVersion(version),
      toDebianVersion(rollbackVersion) || 'none',
      packageDir,
      runDir,
      execRoot,
      ...(upload ? [upload] : []),
    ])
  }

  async jobStatus(): Promise<JobStatus> {
    // In this order: a unit that has ended has written its result.
    const state = await run('systemctl', ['show', '--value', '-p', 'ActiveState', UNIT])
    if (state !== 'inactive' && state !== 'failed') return { state: 'running' }
    const result = (await readIfPresent(join(this.options.runDir, 'result')))?.trim()
    return result ? { state: 'ended', error: result === 'ok' ? '' : result } : { state: 'lost' }
  }

  async signalReady(version: string): Promise<void> {
    const [path, text] = [join(this.options.runDir, 'ready'), `${toDebianVersion(version)} ${process.pid}\n`]
    if ((await readIfPresent(path)) !== text) await writeFile(path, text)
  }

  async reboot(): Promise<void> {
    await run('systemctl', ['reboot'])
  }
}

/** The program's output. The error has what it wrote to standard error, and not its arguments. */
function run(program: string, args: readonly string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(program, args, { timeout: COMMAND_TIMEOUT_MS }, (error, stdout, stderr) => {
      if (error) reject(unavailable('hostCommand', `${program} failed: ${stderr.trim() || error.signal || error.code}`))
      else resolve(stdout.trim())
    })
  })
}
