// An override file that replaces a project's programs, and leaves its networks, ports, order and restart policies alone.
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { isSystemPath } from '../../../src/common/rules/mount-paths.js'
import { shellWord } from '../../../src/common/shell-word.js'
import type { Project, Service } from '../../../src/compose/index.js'
import type { ModelMount } from './one-host-model.js'

/** The path that the stand-in for databases declares with VOLUME, as their images do. */
export const IMAGE_VOLUME = '/var/lib/stand-in'
const DATABASE = /postgres|pgvector|mysql|mariadb|mongo|redis|valkey/
/** The port of a stand-in whose service publishes none. */
const OTHER_PORT = 8999
/** The socket of a lab's own host. */
const LAB_SOCKET = '/etc/shoal/shoal.sock'

export interface StandInOptions {
  readonly image: string
  readonly databaseImage: string
  /** The directory with the project and the home directory. */
  readonly client: string
  /** A directory that replaces the system's paths, which a lab shares with its machine. */
  readonly system: string
}

export interface StandIns {
  readonly override: string
  readonly mounts: readonly ModelMount[]
  /** The services that others wait for to exit. They print the MD5 sums of their files. */
  readonly jobs: ReadonlySet<string>
}

export function standIns({ services }: Pick<Project, 'services'>, options: StandInOptions): StandIns {
  const dependencies = Object.values(services).flatMap((service) => Object.entries(service.depends_on ?? {}))
  const awaited = (condition: string) =>
    new Set(dependencies.filter(([name, d]) => name in services && d.condition === condition).map(([name]) => name))
  const jobs = awaited('service_completed_successfully')
  const healthy = awaited('service_healthy')
  const mounts: ModelMount[] = []
  const lines = Object.entries(services).map(([name, service]) => {
    const isDatabase = DATABASE.test(service.image ?? '')
    const volumes = (service.volumes ?? []).map((mount) => {
      if (mount.type !== 'bind' || mount.source!.startsWith(options.client) || isSharedWithMachine(mount)) return mount
      return { ...mount, source: mount.source!.endsWith('.sock') ? LAB_SOCKET : join(options.system, mount.source!) }
    })
    const own = modelMounts(name, isDatabase ? [...volumes, { type: 'volume', target: IMAGE_VOLUME }] : volumes)
    mounts.push(...own)
    const list = [
      'find',
      '/dev/null',
      ...own.map((mount) => mount.target),
      ...'-type f -size +0 -exec md5sum {} +'.split(' '),
    ]
    const keys = {
      image: isDatabase ? options.databaseImage : options.image,
      entrypoint: ['/bin/busybox'],
      command: jobs.has(name) ? list : ['sh', '-c', serverScript(service)],
      user: '0',
      stop_signal: 'SIGKILL',
      environment: { RELEASE: '$SOAK_RELEASE' },
      volumes: volumes.filter((mount) => !service.volumes!.includes(mount)),
      deploy: jobs.has(name) ? {} : { update_config: { monitor: '100ms' } },
    }
    const check = { test: ['CMD', '/bin/true'], interval: '1h', start_period: '1h', start_interval: '200ms' }
    return [
      `  ${name}:`,
      ...Object.entries(keys).map(([key, value]) => `    ${key}: ${JSON.stringify(value)}`),
      `    healthcheck: !override ${JSON.stringify(healthy.has(name) ? check : { disable: true })}`,
      // A lab cannot raise ulimits above its machine's.
      ...['build', 'platform', 'pull_policy', 'ulimits'].map((key) => `    ${key}: !reset null`),
    ]
  })
  return { override: ['services:', ...lines.flat(), ''].join('\n'), mounts, jobs }
}

/**
 * Returns a second override file, with a release that fails only in production. Each server gets its image with the tag `tag`,
 * and writes to all its writable mounts. Then those that nothing depends on exit if they have a default route, which no task of a
 * sealed copy has. So do those with published ports, since the others may start only after the cutover.
 */
export function badRelease(
  { services }: Pick<Project, 'services'>,
  { mounts, jobs }: StandIns,
  options: Pick<StandInOptions, 'image' | 'databaseImage'> & { readonly tag: string },
): string {
  const needed = new Set(Object.values(services).flatMap((service) => Object.keys(service.depends_on ?? {})))
  const servers = Object.entries(services).filter(([name]) => !jobs.has(name))
  const entries = servers.map(([name, service]) => {
    const fails = !needed.has(name) || (service.ports ?? []).length > 0
    const targets = mounts
      .filter((mount) => mount.service === name && mount.isWritable)
      .map(({ target }) => shellWord(target))
    const script = [
      ...targets.map((path) => `if [ -d ${path} ]; then echo bad >${path}/bad-release; else echo bad >>${path}; fi`),
      ...(fails ? ["/bin/busybox grep -qE '^[^[:space:]]+[[:space:]]00000000' /proc/net/route && exit 1"] : []),
      serverScript(service),
    ]
    const image = (DATABASE.test(service.image ?? '') ? options.databaseImage : options.image).replace(
      /[^:]+$/,
      options.tag,
    )
    // The exit has to fall within the monitor period, also on a busy machine.
    const deploy = { update_config: { monitor: fails ? '10s' : '100ms' } }
    return [name, { image, command: ['sh', '-c', script.join('\n')], deploy }]
  })
  return JSON.stringify({ services: Object.fromEntries(entries) })
}

/** Listens on the service's TCP ports, since a first deploy waits two minutes for a server that has none open. */
function serverScript({ ports = [] }: Service): string {
  const targets = ports.filter(({ protocol }) => protocol !== 'udp').map(({ target }) => target)
  const servers = [...new Set(targets.length > 0 ? targets : [OTHER_PORT])].map(
    (port) => `/bin/busybox httpd -h /bin -p ${port}`,
  )
  return [...servers, 'exec /bin/busybox sleep 1d'].join('\n')
}

/** Whether the mount is of a path such as /etc/localtime, which tasks can only read. */
const isSharedWithMachine = ({ type, source = '', read_only }: NonNullable<Service['volumes']>[number]): boolean =>
  type === 'bind' && read_only === true && isSystemPath(source) && !source.endsWith('.sock') && existsSync(source)

const modelMounts = (service: string, volumes: NonNullable<Service['volumes']>): ModelMount[] =>
  volumes
    .filter((mount) => mount.type !== 'tmpfs' && mount.source !== LAB_SOCKET && !isSharedWithMachine(mount))
    .map(({ source, target, read_only }) => ({
      service,
      source: source?.replace(/\/$/, '') || encodeURIComponent(`${service}:${target}`),
      target: resolve(target!),
      isWritable: !read_only,
    }))
