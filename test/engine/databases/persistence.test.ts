import test from 'ava'
import { expectedServers } from '../../../src/engine/databases/entrypoint.js'
import { type InspectedContainer, readStoreSettings } from '../../../src/engine/databases/persistence.js'
import type { ServerData } from '../../../src/engine/databases/server-options.js'

const REDIS: ServerData = { kind: 'Redis', directory: '/data/redis', files: null }

/** Reads a container with a volume at /data. */
async function read(argv: string[], files: Record<string, string>, running: ServerData[]): Promise<string[]> {
  const file = async (path: string): Promise<string | null> => files[path] ?? null
  const mount = { type: 'volume', rw: true, destination: '/data' }
  const inspected = {
    container: { record: { path: argv[0], args: argv.slice(1), config: { Image: 'own' }, mounts: [mount] } },
    expected: () => expectedServers({ argv, env: ['PATH=/bin'], cwd: '/etc', hasRun: true, read: file }),
    running: async () => running,
    locate: async (path: string) => (path.startsWith('/data') ? { mount } : null),
    configuration: file,
  } as unknown as InspectedContainer
  return (await readStoreSettings(inspected))!.map(({ persistence, directory }) => `${persistence} ${directory}`.trim())
}

test('the settings are followed through scripts and files', async (t) => {
  const files = {
    '/bin/start': '#!/bin/sh\nMODE=always\nexec redis-server redis.conf --appendfsync $MODE',
    '/etc/redis.conf': '\uFEFFinclude /etc/more.conf\r\ndir /data/redis\r\n',
    '/etc/more.conf': 'appendonly yes',
  }
  for (const running of [[], [REDIS]]) t.deepEqual(await read(['start'], files, running), ['redis-append-only /data'])
  t.deepEqual(await read(['redis-server'], {}, [{ ...REDIS, directory: '/etc' }]), ['redis-save-points /etc'])
})

test('a server that another program has started is found by its process', async (t) => {
  const postgres: ServerData = { kind: 'PostgreSQL', directory: '/data/pg', files: ['.'] }
  const files = { '/data/pg/postgresql.auto.conf': "synchronous_commit = 'off'" }
  t.deepEqual(await read(['supervisord'], files, [REDIS, postgres]), ['redis-unknown', 'postgres-asynchronous'])
  t.deepEqual(await read(['supervisord'], files, []), [])
})
