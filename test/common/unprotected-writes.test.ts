import test from 'ava'
import { unprotectedWrites } from '../../src/common/rules/unprotected-writes.js'

test('a service is named only if it keeps writes to the data in its process', (t) => {
  const cases: [image: string, command: string, isNamed: boolean][] = [
    ['postgres:17', 'postgres -c synchronous_commit=off', true],
    ['postgres:17', 'postgres --synchronous-commit=0', true],
    ['postgres:17', 'postgres -c synchronous_commit=on', false],
    ['redis:7', '', true],
    ['example.com/valkey/valkey@sha256:1', 'valkey-server --appendonly no', true],
    ['redis', 'redis-server --appendonly yes', false],
    ['redis', 'redis-server /etc/redis.conf', false],
    ['redis-commander', '', false],
  ]
  for (const [image, command, isNamed] of cases) {
    const service = { name: 'db', image, words: command.split(' '), publishedPorts: [] }
    t.is(unprotectedWrites({ ...service, mountsData: true }).length, Number(isNamed), `${image} ${command}`)
    t.deepEqual(unprotectedWrites({ ...service, mountsData: false }), [])
  }
})
