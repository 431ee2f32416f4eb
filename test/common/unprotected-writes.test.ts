import test from 'ava'
import { unprotectedWrites, type WritingService } from '../../src/common/rules/unprotected-writes.js'

const found = (image: string, command = '', fields: Partial<WritingService> = {}): string =>
  unprotectedWrites({
    name: 'db',
    image,
    words: command.split(' '),
    publishedPorts: [],
    mountsData: true,
    ...fields,
  }).join()

test('a published port, asynchronous commits and Redis without its append-only file are named', (t) => {
  t.is(found('postgres:17', 'postgres -c synchronous_commit=on'), '')
  t.is(found('postgres:17', '', { publishedPorts: [5432] }), 'writes through the published port 5432 of db')
  t.is(
    found('postgres', 'postgres -c synchronous_commit=off'),
    'the last commits of db, which has synchronous_commit=off',
  )
  t.is(found('docker.io/valkey/valkey:8'), 'the last changes in db, which lacks --appendonly yes')
  t.is(found('redis:7', 'redis-server --appendonly yes'), '')
  t.is(found('redis:7', 'redis-server /etc/redis.conf'), '')
  t.is(found('redis:7', '', { mountsData: false }), '')
})
