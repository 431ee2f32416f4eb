// The application's stack file. Pure.
import type { Release } from './cluster-state.js'
import type { Volume } from './observations.js'

export const STACK = 'shop'
export const DEPLOY = ['stack', 'deploy', '--compose-file', '-', STACK]
export const REPAIR = ['backup', 'repair', '--remove-damaged']
/** The first gets its certificate from the CA, and the second has one in a secret. */
export const DOMAINS = { db: 'shop.example.com', files: 'files.example.com' } as const
export const MESH_PORT = 8080
export const BACKUP_INTERVAL_MINUTES = 3
/** Of the scheduled backups of a volume, and of its manual ones. */
export const BACKUPS_KEPT = 2

/** How a bad release differs from a good one. */
export const DEFECTS = {
  'missing image': { image: 'missing' },
  'exits at once': { command: ['false'] },
  'never healthy': { healthcheck: { test: ['CMD', 'false'], interval: '1s', retries: 3 } },
  'no suitable node': { constraints: ['node.labels.missing==true'] },
} as const
export type Defect = keyof typeof DEFECTS

/** The name of a volume or service in the cluster. */
export const inStack = (name: Volume | 'app' | 'agent' | 'back'): string => `${STACK}_${name}`

export interface StackOptions extends Release {
  readonly repository: string
  /** A directory that all hosts have. */
  readonly journalDir: string
  readonly defect?: Defect
  readonly failureAction?: 'rollback' | 'pause'
}

const HTTPD = ['httpd', '-f', '-p', '8000', '-h', '/var/www']

const healthcheck = (...command: string[]): object => ({
  test: ['CMD', ...command],
  interval: '10s',
  timeout: '10s',
  start_period: '60s',
  start_interval: '1s',
})
const HTTP_CHECK = healthcheck('wget', '-qO', '/dev/null', 'http://127.0.0.1:8000/')

/** Restores make the volumes shrink, which is no problem here. */
const backupLabels = (mode: string): object => ({
  'shoal.backup': `*/${BACKUP_INTERVAL_MINUTES} * * * *`,
  'shoal.backup.mode': mode,
  'shoal.backup.keep': `last=${BACKUPS_KEPT},manual=${BACKUPS_KEPT}`,
  'shoal.backup.max-shrink': '100%',
})

/** `app` stores rows in `db`, `files` stores uploads, and `agent` runs on every node. */
export function stackFile(options: StackOptions): string {
  const { repository, journalDir, version, revision, replicas, failureAction = 'rollback' } = options
  const defect: { image?: string; command?: object; healthcheck?: object; constraints?: object } = options.defect
    ? DEFECTS[options.defect]
    : {}
  const common = { image: `${repository}:1`, init: true, networks: ['back'] }
  const withVolume = (volume: Volume, command: readonly string[]): object => ({
    ...common,
    command: ['with-journal', volume, ...command],
    environment: { REVISION: String(revision) },
    volumes: [`${volume}:/data`, `${journalDir}:/journal`],
  })
  const services = {
    db: {
      ...withVolume('db', ['database']),
      stop_signal: 'SIGINT',
      healthcheck: healthcheck('psql', '--host', '127.0.0.1', '--command', 'select 1'),
    },
    files: {
      ...withVolume('files', HTTPD),
      healthcheck: HTTP_CHECK,
      deploy: {
        update_config: { order: 'start-first' },
        labels: { 'shoal.domain': `${DOMAINS.files}:8000`, 'shoal.domain.tls': 'secret:tls' },
      },
    },
    app: {
      ...common,
      image: `${repository}:${defect.image ?? version}`,
      command: defect.command ?? HTTPD,
      healthcheck: defect.healthcheck ?? HTTP_CHECK,
      environment: options.defect ? { DEFECT: options.defect } : {},
      secrets: ['token'],
      ports: [`${MESH_PORT}:8000`],
      deploy: {
        replicas,
        placement: { constraints: defect.constraints ?? [] },
        update_config: { order: 'start-first', parallelism: 2, failure_action: failureAction },
        rollback_config: { order: 'start-first', parallelism: 2 },
        labels: { 'shoal.domain': `${DOMAINS.db}:8000` },
      },
    },
    agent: { ...common, command: ['sleep', '1000000'], deploy: { mode: 'global' } },
  }
  return JSON.stringify({
    services,
    networks: { back: {} },
    volumes: { db: { labels: backupLabels('pause') }, files: { labels: backupLabels('stop') } },
    secrets: { token: { external: true } },
  })
}
