// A Compose project as the generator describes it, and the compose.yaml that it stands for.
import { stringify } from 'yaml'

export interface Project {
  readonly name: string
  readonly services: Readonly<Record<string, ServiceDefinition>>
  /** The definitions of named volumes. One that is only mounted needs none. */
  readonly volumes?: Readonly<
    Record<string, { readonly labels?: Labels; readonly external?: true; readonly name?: string }>
  >
}

export type Labels = Readonly<Record<string, string>>

export interface ServiceDefinition {
  /** The kind of job. By default the service is a server, which runs until it is stopped. */
  readonly kind?: 'job' | 'scheduled job' | 'address job'
  /** A tag of `REPOSITORY`. By default 1. */
  readonly tag?: string
  /** The image is built from ./app. `named` also gives it a name, and `published` one that the registry has for another image. */
  readonly build?: 'unnamed' | 'named' | 'published'
  /**
   * The image that several services share, in place of `tag`. It is pulled by a tag that moves, or a service builds it
   * as `named`.
   */
  readonly image?: 'pulled' | 'built'
  /** Whether it mounts the volume with the schema. Such a job migrates that to the release of its image. */
  readonly schema?: boolean
  readonly profile?: string
  /** The mounts, in Compose's short syntax. */
  readonly mounts?: readonly string[]
  readonly replicas?: number
  readonly dependsOn?: string
  /** Whether it gets VERSION from .env, the secret in ./token.txt, and the config in ./settings.ini. */
  readonly env?: boolean
  readonly secret?: boolean
  readonly config?: boolean
  readonly port?: number
  /** Further keys, which change nothing that the model checks. */
  readonly more?: Readonly<Record<string, unknown>>
}

export interface Mount {
  /** A path that begins with ./ or /, or the name of a volume. That of an anonymous volume is SERVICE:TARGET. */
  readonly source: string
  readonly target: string
  readonly isReadOnly: boolean
}

/** The name of the second begins with that of the first, as do the names of their volumes. */
export const PROJECT_NAMES = ['shop', 'shop_eu', 'blog', 'wiki', 'mail', 'chat', 'docs', 'forum']
export const REPOSITORY = 'registry.example.com/app'
/** The name of a project's built image that is also in the registry. */
export const publishedName = (project: string): string => `registry.example.com/${project}:1`
/** The name of a project's shared image in the registry. */
export const pulledName = (project: string): string => `registry.example.com/${project}-app:latest`
/** The tags whose containers do not start. */
export const BAD_TAGS = { missing: { failure: 'pull' }, 'no-shell': { failure: 'start' } } as const
/** A program exits with status 1 if VERSION or a file below one of `CONFIGURATION` has this word. */
export const BROKEN = 'broken'
export const CONFIGURATION = ['/etc/app', '/app', '/run/secrets']
export const SECRET = { source: './token.txt', target: '/run/secrets/token', isReadOnly: true }
export const CONFIG = { source: './settings.ini', target: '/etc/app/settings.ini', isReadOnly: true }
export const BUILD_CONTEXT = { source: './app', target: '/app', isReadOnly: true }

const TEST = `! echo $$VERSION | grep -rqs ${BROKEN} - ${CONFIGURATION.join(' ')}`
export const SERVER_COMMAND = ' && exec sleep 1d'
/** The file with the release, in the build context and in /app of a shared image. */
export const RELEASE_FILE = 'release'
const SCHEMA_MOUNT = 'schema:/schema'
export const SCHEMA_FILE = '/schema/version'
/** What `JobRuns` does with a newer release, for a lab. */
const MIGRATION = ` && r=$$(cat /app/${RELEASE_FILE}) && echo "$$r, unfinished" >${SCHEMA_FILE} && case $$r in *fails*) false;; *hangs) sleep 1d;; esac`
export const MIGRATION_COMMAND = ` && cp /app/${RELEASE_FILE} ${SCHEMA_FILE}`

export const isMigration = ({ kind, schema }: ServiceDefinition): boolean => kind === 'job' && schema === true
/** Whether the service's image is a tag of `REPOSITORY`. */
export const hasTag = ({ build, image }: ServiceDefinition): boolean => !build && !image

export const isWithin = (path: string, directory: string): boolean =>
  path === directory || path.startsWith(`${directory}/`)
export const isRelative = (source: string): boolean => source.startsWith('./')
export const isAbsolute = (source: string): boolean => source.startsWith('/')

export const hasStandby = (labels: Labels = {}): boolean => !['none', undefined].includes(labels['shoal.standby'])

export function mountsOf(service: string, { mounts = [] }: ServiceDefinition): Mount[] {
  return mounts.map((text) => {
    const [source = '', target, mode] = text.split(':')
    if (target === undefined) return { source: `${service}:${source}`, target: source, isReadOnly: false }
    return { source, target, isReadOnly: mode === 'ro' }
  })
}

/** The model of the files leaves out the schema, which checks/releases.ts compares. */
const allMounts = ({ mounts = [], schema }: ServiceDefinition): string[] => [
  ...mounts,
  ...(schema ? [SCHEMA_MOUNT] : []),
]

export function composeFile({ name, services, volumes = {} }: Project): string {
  const all = Object.entries(services)
  const named = all
    .flatMap(([key, service]) => mountsOf(key, { mounts: allMounts(service) }))
    .filter(({ source }) => /^\w+$/.test(source))
  const file = {
    name,
    services: Object.fromEntries(all.map(([key, service]) => [key, serviceKeys({ name, services }, key, service)])),
    volumes:
      named.length > 0 ? Object.fromEntries(named.map(({ source }) => [source, volumes[source] ?? {}])) : undefined,
    secrets: all.some(([, { secret }]) => secret) ? { token: { file: SECRET.source } } : undefined,
    configs: all.some(([, { config }]) => config) ? { settings: { file: CONFIG.source } } : undefined,
  }
  return stringify(file, { aliasDuplicateObjects: false, lineWidth: 0 })
}

const JOB_KEYS = {
  job: { mode: 'replicated-job', restart_policy: { condition: 'none' } },
  'scheduled job': { mode: 'replicated-job', labels: { 'shoal.schedule': '0 4 1 6 *' } },
  'address job': {
    mode: 'replicated-job',
    restart_policy: { condition: 'on-failure' },
    labels: { 'shoal.address-job.ttl': '5s' },
  },
}

function serviceKeys({ name, services }: Project, key: string, service: ServiceDefinition): object {
  const { kind, tag = '1', build, dependsOn = '', more = {} } = service
  const condition = services[dependsOn]?.kind === 'job' ? 'service_completed_successfully' : 'service_started'
  const isAwaited = kind === 'job' && Object.values(services).some((other) => other.dependsOn === key)
  const deploy = { ...(kind && !isAwaited && JOB_KEYS[kind]), replicas: service.replicas, ...(more.deploy as object) }
  const built = `${name}-image`
  const names = { unnamed: undefined, named: built, built, published: publishedName(name), pulled: pulledName(name) }
  const mounts = allMounts(service)
  return {
    image: hasTag(service) ? `${REPOSITORY}:${tag}` : names[build ?? service.image!],
    pull_policy: build === 'published' ? 'build' : undefined,
    build: build && BUILD_CONTEXT.source,
    init: true,
    command: ['sh', '-c', TEST + (isMigration(service) ? MIGRATION + MIGRATION_COMMAND : kind ? '' : SERVER_COMMAND)],
    restart: kind ? undefined : 'always',
    environment: service.env ? { VERSION: `\${VERSION}` } : undefined,
    volumes: mounts.length > 0 ? mounts : undefined,
    profiles: service.profile && [service.profile],
    secrets: service.secret ? ['token'] : undefined,
    configs: service.config ? [{ source: 'settings', target: CONFIG.target }] : undefined,
    ports: service.port ? [`${service.port}:80`] : undefined,
    depends_on: services[dependsOn] ? { [dependsOn]: { condition } } : undefined,
    ...more,
    deploy: Object.values(deploy).some((value) => value !== undefined) ? deploy : undefined,
  }
}
