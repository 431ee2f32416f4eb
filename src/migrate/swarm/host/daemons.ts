// Stops, starts and configures the two daemons of this host with systemd.
import { execFile } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { existsSync, statSync } from 'node:fs'
import { cp, mkdir, readlink, rename, rm, symlink } from 'node:fs/promises'
import { createServer } from 'node:net'
import { dirname, join } from 'node:path'
import type { Clock } from '../../../common/clock.js'
import { replaceFile, syncDirectory } from '../../../common/durable-file.js'
import { conflict, invalid, unavailable } from '../../../common/errors.js'
import { stringifyJson } from '../../../common/exact-json.js'
import { findDockerRoot } from '../../docker/data-root.js'
import { readDocker } from '../../docker/inventory.js'
import { dockerdOf, isContainerProcess } from '../../docker/processes.js'
import { readIfExists, readJson } from '../../files.js'
import type { Settings } from '../contract.js'
import { type EngineApi, poll } from '../engine-api.js'
import type { Info } from '../objects.js'
import { CERTIFICATE_MARGIN_MS, DOCKER_SOCKET, SHOAL_SOCKET, STATE_DIRECTORY } from '../options.js'

const DOCKER_UNITS = ['docker.socket', 'docker.service']
const UNIT_DIRECTORY = '/etc/systemd/system'
const DOCKER_SETTINGS = '/etc/docker/daemon.json'
const SHOAL_SETTINGS = '/etc/shoal/daemon.json'
/** Docker's nodes gossip on this port, and Shoal's send images. */
const GOSSIP_PORT = 7946

export class Daemons {
  constructor(private readonly modules: { readonly clock: Clock; readonly shoal: EngineApi }) {}

  /** Also restarts if the file has the settings, since an earlier run may have ended between the two steps. */
  async configureShoal(settings: Settings): Promise<void> {
    if (Object.keys(settings).length === 0) await run('systemctl', 'start', 'shoald.service')
    else {
      const merged = `${stringifyJson({ ...(await readJson(SHOAL_SETTINGS)), ...settings }, null, 2)}\n`
      const candidate = `${SHOAL_SETTINGS}.imported`
      await mkdir(dirname(SHOAL_SETTINGS), { recursive: true })
      await replaceFile(candidate, merged, { mode: settingsMode(settings, [DOCKER_SETTINGS, SHOAL_SETTINGS]) })
      try {
        await run('shoald', '--validate', '--config-file', candidate)
      } catch (caught) {
        await rm(candidate)
        throw invalid('badSettings', `Shoal refuses a setting of /etc/docker/daemon.json: ${(caught as Error).message}`)
      }
      await rename(candidate, SHOAL_SETTINGS)
      await syncDirectory(dirname(SHOAL_SETTINGS))
      await run('systemctl', 'restart', 'shoald.service')
    }
    await this.#waitForShoal()
  }

  /** systemd reloads the units only when they have stopped: a masked unit has lost its stop timeout and kill mode. */
  async stopDocker(): Promise<void> {
    await run('systemctl', 'mask', '--no-reload', ...DOCKER_UNITS)
    await syncDirectory(UNIT_DIRECTORY)
    for (const unit of await activeUnits()) await run('systemctl', 'stop', '--no-block', unit)
  }

  async replaceDocker(dockerRoot: string): Promise<void> {
    for (const unit of await activeUnits()) await run('systemctl', 'stop', unit)
    await run('systemctl', 'daemon-reload')
    await poll(this.modules.clock, async () => {
      const pid = await dockerdOf(dockerRoot)
      if (pid !== null) return `dockerd (process ${pid}) still runs: stop it`
      for (const { id, name, pid } of (await readDocker(await findDockerRoot(dockerRoot))).processes)
        if (await isContainerProcess(pid, id)) return `Docker's container ${name} (process ${pid}) still runs: stop it`
      return null
    })
    // dockerd may leave the rules of its routing mesh, which would take the ports from Shoal's. It writes them at its start.
    for (const program of ['iptables', 'iptables-legacy']) {
      // Listing a legacy table would load it.
      if (program === 'iptables-legacy' && !existsSync('/proc/net/ip_tables_names')) continue
      const hasChain = await run(program, '-w', '-t', 'nat', '-S', 'DOCKER-INGRESS').then(Boolean, () => false)
      if (hasChain) await run(program, '-w', '-t', 'nat', '-F', 'DOCKER-INGRESS')
    }
    // At a boot, shoald.socket creates this link.
    if (await isLinkedToShoal()) return
    await rm(DOCKER_SOCKET, { force: true })
    await symlink(SHOAL_SOCKET, DOCKER_SOCKET)
  }

  async startDocker(dockerRoot: string): Promise<void> {
    if ((await dockerdOf(dockerRoot)) === null && !(await isFree(GOSSIP_PORT))) {
      await run('systemctl', 'restart', 'shoald.service')
      await this.#waitForShoal()
    }
    if (await isLinkedToShoal()) await rm(DOCKER_SOCKET)
    await run('systemctl', 'unmask', ...DOCKER_UNITS)
    await syncDirectory(UNIT_DIRECTORY)
    await run('systemctl', 'start', '--no-block', 'docker.service')
  }

  async saveShoalState(switchId: string): Promise<string> {
    const path = join(STATE_DIRECTORY, `shoal-swarm-${switchId}`)
    const source = join((await this.modules.shoal.get<Info>('/info')).DockerRootDir, 'swarm')
    if (existsSync(path) || !existsSync(source)) return path
    await rm(`${path}.incomplete`, { recursive: true, force: true })
    await cp(source, `${path}.incomplete`, { recursive: true })
    await run('sync', '-f', STATE_DIRECTORY)
    await rename(`${path}.incomplete`, path)
    await syncDirectory(STATE_DIRECTORY)
    return path
  }

  #waitForShoal(): Promise<void> {
    return poll(this.modules.clock, () => this.modules.shoal.get('/info').then(() => null))
  }
}

/** Proxies, mirrors and log options may have passwords. The merged file is public only if its sources are. */
export function settingsMode(settings: Settings, sources: readonly string[]): number {
  const isPublic = (path: string): boolean => !existsSync(path) || (statSync(path).mode & 0o004) !== 0
  return 'proxies' in settings || !sources.every(isPublic) ? 0o600 : 0o644
}

/** A stopped dockerd does not renew its node certificate, and cannot rejoin its swarm once that has expired. */
export async function checkDocker(clock: Pick<Clock, 'now'>, dockerRoot: string, unitFile: string): Promise<void> {
  if (!existsSync(unitFile)) throw conflict('noDocker', `${unitFile} is missing: install Docker's package again`)
  const path = join(dockerRoot, 'swarm/certificates/swarm-node.crt')
  const pem = await readIfExists(path)
  if (pem === null) throw conflict('noDocker', `${path} is missing: restore Docker's data root from a backup`)
  const expiry = new X509Certificate(pem).validToDate
  if (expiry.getTime() < clock.now() + CERTIFICATE_MARGIN_MS)
    throw conflict(
      'certificateExpired',
      `Docker's node certificate is valid only until ${expiry.toISOString()}, so dockerd cannot rejoin its swarm: to return to Docker, create a new swarm`,
    )
}

/** Those of Docker's units that are not inactive. Some installations have no socket unit, and a stop of it would fail. */
async function activeUnits(): Promise<string[]> {
  const units: string[] = []
  for (const unit of DOCKER_UNITS) {
    const state = await run('systemctl', 'show', '--property', 'ActiveState', '--value', unit)
    if (!['inactive', 'failed'].includes(state.trim())) units.push(unit)
  }
  return units
}

const isLinkedToShoal = async (): Promise<boolean> => (await readlink(DOCKER_SOCKET).catch(() => '')) === SHOAL_SOCKET

function isFree(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer().on('error', () => resolve(false))
    server.listen(port, () => server.close(() => resolve(true)))
  })
}

function run(program: string, ...args: string[]): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(program, args, (error, stdout, stderr) => {
      if (error === null) resolve(stdout)
      else reject(unavailable('commandFailed', `${program} ${args.join(' ')}: ${stderr.trim() || error.message}`))
    })
  })
}
