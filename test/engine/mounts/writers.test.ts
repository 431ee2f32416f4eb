// The servers here are busybox under their names: the engine knows them by name, arguments and working directory.
import { execFileSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { until } from '../../support/until.js'
import { lab, nothingIsLeft, rm, run, started } from '../support/containers.js'
import { busyboxTree } from '../support/lab.js'

const SLEEP = ['sleep', '600']
const IDLE = 'while :; do sleep 1; done'
const IN_USE = { code: 'volumeHasWriter' }

const mount = (Source: string, writers?: string, more: object = {}) => ({
  Type: 'volume',
  Source,
  Target: '/v',
  ...more,
  VolumeOptions: { ...(writers && { Labels: { 'shoal.writers': writers } }), ...('Subpath' in more && more) },
})
const body = (Cmd: string[], Mounts: object[], { Env = [] as string[], ...host } = {}) => ({
  Image: 'servers:test',
  Cmd,
  Env,
  HostConfig: { Mounts, NetworkMode: 'none', ...host },
})

const scenario = (title: string, steps: (t: ExecutionContext) => Promise<void>): void =>
  run(title, async (t) => {
    try {
      await steps(t)
    } finally {
      for (const { id } of await lab.call('list')) await rm(id)
    }
  })

async function startAll(bodies: object[]): Promise<number> {
  const created = await Promise.all(bodies.map((b) => lab.call('create', b, { name: '' })))
  const results = await Promise.allSettled(created.map(({ id }) => lab.call('start', id)))
  return results.filter(({ status }) => status === 'fulfilled').length
}

run('the image is imported', async (t) => {
  const tree = join(lab.root, 'servers')
  busyboxTree(tree)
  const scripts = {
    postgres: `mkdir -p "$PGDATA"; cd "$PGDATA"; ${IDLE}`,
    'redis-server': `cd /v; ${IDLE}`,
    'by-role': 'if [ "$ROLE" = backup ]; then exec sleep 600; else exec postgres; fi',
    // The engine cannot tell what this runs.
    opaque: 'sleep 0.5; exec $(echo postgres)',
  }
  for (const [name, text] of Object.entries(scripts))
    writeFileSync(join(tree, 'bin', name), `#!/bin/sh\n${text}\n`, { mode: 0o755 })
  execFileSync('tar', ['-C', tree, '-cf', `${tree}.tar`, '.'])
  t.truthy(await lab.call('importImage', `${tree}.tar`, 'servers:test', ['ENV PGDATA=/v/pg', 'WORKDIR /v']))
})

scenario('a volume for one writer refuses every other writable mount, and names the writer', async (t) => {
  const first = await started(body(['sh', '-c', `mkdir /v/sub; ${IDLE}`], [mount('one', 'one')]), 'first')
  const message = /volume one is in use by container first, and has the label shoal.writers=one/
  await t.throwsAsync(started(body(SLEEP, [], { Binds: ['one:/x'] } as object)), { message })
  await t.throwsAsync(started(body(SLEEP, [], { VolumesFrom: ['first'] } as object)), IN_USE)
  await t.throwsAsync(started(body(SLEEP, [mount('one', undefined, { Subpath: 'sub' })])), IN_USE)
  await t.throwsAsync(started(body(SLEEP, [mount('one', 'shared')]), 'second'), IN_USE)
  await started(body(SLEEP, [mount('one', undefined, { ReadOnly: true })]))
  await started(body(SLEEP, [], { VolumesFrom: ['first:ro'] } as object))
  await lab.call('pause', first)
  await t.throwsAsync(lab.call('start', 'second'), IN_USE)
  await rm(first)
  await lab.call('start', 'second')
})

scenario('of concurrent starts one succeeds', async (t) => {
  t.is(await startAll(Array(4).fill(body(SLEEP, [mount('race', 'one')]))), 1)
  t.is(await startAll(Array(3).fill(body(['postgres'], [mount('empty')]))), 1)
  t.is(await startAll(Array(2).fill(body(['opaque'], [mount('empty-too')]))), 1)
})

scenario("the label in a task's mount counts for a volume that exists", async (t) => {
  const task = async (writers: string): Promise<string> => {
    const labelled = { ...body(SLEEP, [mount('later', writers)]), Labels: { 'com.docker.swarm.service.id': 's' } }
    return (await lab.call('create', labelled, { name: '', isReplaceable: true })).id
  }
  await started(body(SLEEP, [mount('later')]))
  await t.throwsAsync(lab.call('start', await task('one')), IN_USE)
  await t.throwsAsync(started(body(SLEEP, [mount('later')])), IN_USE)
  await lab.call('start', await task('shared'))
})

scenario('writers are known after a daemon restart, and a restart policy waits for them', async (t) => {
  const restarting = { RestartPolicy: { Name: 'always' } } as object
  const waiter = await started(body(SLEEP, [mount('kept')], restarting))
  const other = await started(body(SLEEP, [mount('kept')]))
  await lab.call(
    'create',
    { ...body(SLEEP, [mount('kept', 'one')]), Labels: { 'com.docker.swarm.service.id': 's' } },
    { name: '', isReplaceable: true },
  )
  await started(body(['postgres'], [mount('kept-pg')]))
  await lab.killDaemon()
  await lab.startDaemon()
  await t.throwsAsync(started(body(SLEEP, [mount('kept')])), IN_USE)
  await t.throwsAsync(started(body(['postgres'], [mount('kept-pg')])), IN_USE)
  const state = async () => (await lab.call('get', waiter)).state
  process.kill((await state()).pid, 'SIGKILL')
  await until('it waits', async () => /is in use by/.test((await state()).error))
  t.is((await state()).status, 'restarting')
  await rm(other)
  await until('it runs', async () => (await state()).status === 'running')
})

scenario('a second PostgreSQL is refused on the same directory only, however that is mounted', async (t) => {
  await started(body(['opaque'], [mount('pg')]), 'db')
  await t.throwsAsync(started(body(['opaque'], [mount('pg')])), IN_USE)
  await t.throwsAsync(started(body(['postgres'], [mount('pg')])), {
    message: /volume pg is in use by PostgreSQL in container db, and a second server would destroy the data in \/v\/pg/,
  })
  const subpath = mount('pg', undefined, { Subpath: 'pg', Target: '/x' })
  await t.throwsAsync(started(body(['postgres'], [subpath], { Env: ['PGDATA=/x'] })), IN_USE)
  await started(body(['postgres'], [mount('pg')], { Env: ['PGDATA=/v/other'] }))
  await started(body(['postgres'], [mount('pg'), mount('own', undefined, { Target: '/v/pg' })]))
  await started(body(SLEEP, [mount('pg')]))
  const bind = { Type: 'bind', Source: join(lab.root, 'bound'), Target: '/v' }
  mkdirSync(bind.Source)
  t.is(await startAll(Array(2).fill(body(['postgres'], [bind]))), 1)
  t.is(await startAll(Array(2).fill(body(['postgres'], [mount('declared', 'shared')]))), 1)
})

scenario('a script that chooses by a variable starts no second server, but does start a backup', async (t) => {
  await started(body(['by-role'], [mount('roles')], { Env: ['UNRELATED=1'] }))
  await t.throwsAsync(started(body(['by-role'], [mount('roles')])), IN_USE)
  await started(body(['by-role'], [mount('roles')], { Env: ['ROLE=backup'] }))
})

scenario('a second Redis is refused only if both write the same file', async (t) => {
  const redis = (...args: string[]) => body(['redis-server', ...args], [mount('redis')])
  t.is(await startAll([redis('--save', ''), redis('--save', ''), redis()]), 3)
  await t.throwsAsync(started(redis('--appendonly', 'yes')), IN_USE)
  await started(redis('--dbfilename', 'other.rdb'))
})

nothingIsLeft()
