import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type LabHost, nodes, ok, tasks, until } from '../support.js'
import { type Database, MEMBER_SERVICES } from './database.js'

/** `report` prints the longest gap in writes so far under its own name, so that it does not count for the scenario. */
type Scenario = (db: Database, report: (name: string) => Promise<void>) => Promise<void>

export async function deploy(db: Database): Promise<void> {
  const { status, stdout, stderr } = await db.deploy()
  assert.equal(status, 0, stdout + stderr)
}

/** It works for the first member of each service, and fails for the second. */
async function startBadUpdate(db: Database): Promise<void> {
  for (const [service, script] of Object.entries({ db_etcd: 'etcd.sh', db_pg: 'patroni.sh' }))
    await db.ok(['service', 'update', '-d', '--args', `sh -c 'hostname | grep -v 2 && exec ${script}'`, service])
}

async function untilReason(db: Database, reason: string): Promise<void> {
  for (const name of MEMBER_SERVICES)
    await until(`${name} is ${reason}`, 900, async () => (await db.service(name)).Condition.Reason === reason)
}

const setAvailability = (db: Database, { name }: LabHost, ...flags: string[]): Promise<string> =>
  db.ok(['node', 'update', '--availability', ...flags, name])

async function losePrimary(...[db, report]: Parameters<Scenario>): Promise<LabHost> {
  const host = await db.primaryHost()
  await db.untilHealthy()
  await report('  before the power failure')
  await db.lab.kill(host)
  await until(`${host.name} is down`, 300, async () => (await nodes(db.admin)).some((n) => n.Status.State === 'down'))
  await report("  power failure of the primary's host")
  return host
}

/** Runs `during` without the primary's host, which must stop no member, and `after` once the host has started again. */
const withHostDown =
  (during: (db: Database) => Promise<void>, after?: (db: Database) => Promise<void>): Scenario =>
  async (db, report) => {
    const host = await losePrimary(db, report)
    const before = await db.memberIds()
    await during(db)
    assert.deepEqual(await db.memberIds(), before, 'the remaining members keep running')
    await db.lab.start(host)
    await until(`${host.name} is ready`, 300, async () =>
      (await nodes(db.admin)).every((n) => n.Status.State === 'ready'),
    )
    await after?.(db)
  }

export const SCENARIOS: Readonly<Record<string, Scenario>> = {
  async update(db) {
    const before = await db.memberIds()
    db.release++
    await deploy(db)
    assert.ok(
      (await db.memberIds()).every((id) => !before.includes(id)),
      'all members are replaced',
    )
  },
  async 'bad-update'(db) {
    await startBadUpdate(db)
    await untilReason(db, 'rolled_back')
  },
  async drain(db) {
    // Each drain begins before the members of the last host are back.
    for (const host of db.lab.plan.hosts) {
      await setAvailability(db, host, 'drain', '--wait')
      await setAvailability(db, host, 'active')
    }
  },
  'update-host-down': withHostDown(async (db) => {
    db.release++
    const { status, stdout, stderr } = await db.deploy()
    assert.notEqual(status, 0)
    assert.match(stdout + stderr, /shoal.min-available requires 2/)
  }, deploy),
  'bad-update-host-down': withHostDown(
    async (db) => {
      await startBadUpdate(db)
      await untilReason(db, 'min_available')
    },
    (db) => untilReason(db, 'rolled_back'),
  ),
  'drain-host-down': withHostDown(async (db) => {
    for (const host of db.lab.plan.hosts.filter((h) => db.lab.isUp(h))) {
      await ok(db.admin, 'node', 'update', '--availability', 'drain', host.name)
      for (const name of MEMBER_SERVICES)
        await until(`the drain waits for ${name}`, 120, async () =>
          (await tasks(db.admin, name)).some((task) => task.Status.Err?.includes(`node ${host.name} waits`)),
        )
      await setAvailability(db, host, 'active')
      await until('both hosts have a proxy', 120, async () => (await db.members('db_primary')).length === 2)
    }
  }),
  async backup(db) {
    await db.sql("create table notes as select 'saved' as note")
    await db.ok(['backup', 'run'])
    const [volume] = /db_pg_\d/.exec(await db.ok(['backup', 'ls']))!
    await db.sql('drop table notes')
    const dump = join(db.lab.plan.dir, 'dump.sql')
    await db.ok(['backup', 'cp', `${volume}:dump`, dump])
    await db.sql('create database restored')
    const input = `${readFileSync(dump, 'utf8')}\nselect note from public.notes;`
    assert.match(await db.ok(['exec', '-i', 'db_pg.1', 'load.sh', 'restored'], { input }), /saved/)
    await db.sql('drop database restored')
  },
  async 'replace-host'(db, report) {
    const { lab, admin } = db
    const members = await Promise.all(MEMBER_SERVICES.map((name) => db.members(name)))
    const host = await losePrimary(db, report)
    await db.ok(['node', 'rm', '--force', host.name])
    const { plan } = lab
    await lab.replan({ ...plan, hosts: plan.hosts.filter((h) => h.name !== host.name) })
    await lab.replan(plan)
    await lab.start(host)
    const token = await db.ok(['swarm', 'join-token', '-q', 'manager'])
    await ok(host, 'swarm', 'join', '--advertise-addr', host.address, '--token', token, admin.address)
    for (const [i, name] of MEMBER_SERVICES.entries())
      await db.ok([
        'volume',
        'abandon',
        '--force',
        `${name}_${members[i]!.find((m) => m.host.name === host.name)!.Slot}`,
      ])
  },
}
