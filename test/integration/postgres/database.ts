import { mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { Example } from '../examples/example.js'
import { call, type LabHost, nodes, type Result, until } from '../support.js'

export const PASSWORD = 'only-for-the-lab'
export const MEMBER_SERVICES = ['db_etcd', 'db_pg'] as const
const FILES = ['examples/postgres/stack.yaml', 'test/integration/postgres/lab.yaml']

interface Task {
  readonly ID: string
  readonly NodeID: string
  readonly Slot: number
  readonly DesiredState: string
  readonly Status: { readonly State: string }
}

interface Service {
  readonly UpdateStatus?: { readonly State: string }
  readonly Condition: { readonly Reason: string; readonly Stable: number }
}

/** examples/postgres as the stack db, operated as examples/postgres/README.md describes. */
export class Database extends Example {
  release = 1

  async prepare(packages: string): Promise<void> {
    await this.prepareDebian(packages)
    const target = join(this.lab.plan.dir, 'backups')
    mkdirSync(target)
    await this.ok(['backup', 'target', 'add', 'main', target])
    await this.ok(['secret', 'create', 'db_password', '-'], { input: PASSWORD })
  }

  deploy(): Promise<Result> {
    const { registry } = this.lab.plan
    const env = { REGISTRY: registry, BASE_IMAGE: `${registry}/debian`, RELEASE: String(this.release) }
    return this.shoal(['stack', 'deploy', ...FILES.flatMap((file) => ['-c', resolve(file)]), 'db'], { env })
  }

  service(name: string): Promise<Service> {
    return call(this.admin.socket, 'GET', `/services/${name}?condition=1`)
  }

  /** The service's tasks that run, and are meant to, on hosts that have power. */
  async members(service: string): Promise<(Task & { readonly host: LabHost })[]> {
    const filters = encodeURIComponent(JSON.stringify({ service: [service], 'desired-state': ['running'] }))
    const tasks: Task[] = await call(this.admin.socket, 'GET', `/tasks?filters=${filters}`)
    const names = new Map((await nodes(this.admin)).map((node) => [node.ID, node.Description.Hostname]))
    return tasks.flatMap((task) => {
      const host = this.lab.plan.hosts.find(({ name }) => name === names.get(task.NodeID))
      return host && this.lab.isUp(host) && task.Status.State === 'running' ? [{ ...task, host }] : []
    })
  }

  async memberIds(): Promise<string[]> {
    return (await Promise.all(MEMBER_SERVICES.map((name) => this.members(name))))
      .flat()
      .map((task) => task.ID)
      .sort()
  }

  /** Runs a command in the member on m1, which is never switched off. */
  async exec(...command: string[]): Promise<string> {
    const { Slot } = (await this.members('db_pg')).find((task) => task.host.name === this.admin.name)!
    return this.ok(['exec', `db_pg.${Slot}`, ...command])
  }

  sql(query: string): Promise<string> {
    return this.exec('psql', `host=primary password=${PASSWORD} connect_timeout=10`, '-Atc', query)
  }

  /** Makes sure that the primary is not on m1, and returns its host. */
  primaryHost(): Promise<LabHost> {
    return until('the primary is on another host than m1', 90, async () => {
      const roles: { Member: string; Role: string }[] = JSON.parse(await this.exec('patronictl', 'list', '-f', 'json'))
      const [leader, standby] = ['Leader', 'Sync Standby'].map((role) => roles.find((m) => m.Role === role)!.Member)
      const { host } = (await this.members('db_pg')).find((task) => `pg-${task.Slot}` === leader)!
      if (host.name !== this.admin.name) return host
      // It exits with 0 also if it has failed.
      throw new Error(await this.exec('patronictl', 'switchover', '--force', '--candidate', standby!))
    })
  }

  async untilHealthy(): Promise<void> {
    for (const name of MEMBER_SERVICES)
      await until(`${name} has three stable tasks`, 900, async () => {
        const { Reason, Stable } = (await this.service(name)).Condition
        return Stable === 3 && ['stable', 'rolled_back'].includes(Reason)
      })
    const replicas =
      "select string_agg(sync_state, ',' order by sync_state) from pg_stat_replication where state = 'streaming'"
    await until('two replicas stream', 300, async () => (await this.sql(replicas)) === 'async,sync')
  }
}
