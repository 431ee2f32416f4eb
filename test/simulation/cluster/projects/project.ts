// A Compose project as a test describes it, and the compose.yaml that it stands for.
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
  /** The image is built from ./app. `named` also gives it a name. */
  readonly build?: 'unnamed' | 'named'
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
  /** Further keys. */
  readonly more?: Readonly<Record<string, unknown>>
}

export interface Mount {
  /** A path that begins with ./ or /, or the name of a volume. That of an anonymous volume is SERVICE:TARGET. */
  readonly source: string
  readonly target: string
}

export const REPOSITORY = 'registry.example.com/app'
/** A program exits with status 1 if VERSION or a file below one of `CONFIGURATION` has this word. */
export const BROKEN = 'broken'
export const CONFIGURATION = ['/etc/app', '/app', '/run/secrets']
/** A schedule with a run in each minute. Command lines are split at spaces. */
export const EVERY_MINUTE = '*\t*\t*\t*\t*'

const TEST = `! echo $$VERSION | grep -rqs ${BROKEN} - ${CONFIGURATION.join(' ')}`
export const SERVER_COMMAND = ' && exec sleep 1d'

export function mountsOf(service: string, { mounts = [] }: ServiceDefinition): Mount[] {
  return mounts.map((text) => {
    const [source = '', target] = text.split(':')
    return target === undefined ? { source: `${service}:${source}`, target: source } : { source, target }
  })
}

export function composeFile({ name, services, volumes = {} }: Project): string {
  const all = Object.entries(services)
  const named = all.flatMap(([key, service]) => mountsOf(key, service)).filter(({ source }) => /^\w+$/.test(source))
  const file = {
    name,
    services: Object.fromEntries(all.map(([key, service]) => [key, serviceKeys({ name, services }, key, service)])),
    volumes:
      named.length > 0 ? Object.fromEntries(named.map(({ source }) => [source, volumes[source] ?? {}])) : undefined,
    secrets: all.some(([, { secret }]) => secret) ? { token: { file: './token.txt' } } : undefined,
    configs: all.some(([, { config }]) => config) ? { settings: { file: './settings.ini' } } : undefined,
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
  const { kind, tag = '1', build, mounts = [], dependsOn = '', more = {} } = service
  const condition = services[dependsOn]?.kind === 'job' ? 'service_completed_successfully' : 'service_started'
  const isAwaited = kind === 'job' && Object.values(services).some((other) => other.dependsOn === key)
  const deploy = { ...(kind && !isAwaited && JOB_KEYS[kind]), replicas: service.replicas, ...(more.deploy as object) }
  const builtImage = build === 'named' ? `${name}-image` : undefined
  return {
    image: build ? builtImage : `${REPOSITORY}:${tag}`,
    build: build && './app',
    init: true,
    command: ['sh', '-c', kind ? TEST : TEST + SERVER_COMMAND],
    restart: kind ? undefined : 'always',
    environment: service.env ? { VERSION: `\${VERSION}` } : undefined,
    volumes: mounts.length > 0 ? mounts : undefined,
    profiles: service.profile && [service.profile],
    secrets: service.secret ? ['token'] : undefined,
    configs: service.config ? [{ source: 'settings', target: '/etc/app/settings.ini' }] : undefined,
    ports: service.port ? [`${service.port}:80`] : undefined,
    depends_on: services[dependsOn] ? { [dependsOn]: { condition } } : undefined,
    ...more,
    deploy: Object.values(deploy).some((value) => value !== undefined) ? deploy : undefined,
  }
}
