import test from 'ava'
import { redisVariables } from '../../../src/worker/backups/redis-save.js'

test('a Redis that may have unsaved changes is found, with its password and configuration', (t) => {
  const shell = (script: string): string[] => ['sh', '-c', script]
  const cases: [image: string, command: string[], expected: string | null, variable?: string][] = [
    ['redis:7', [], '||'],
    ['valkey/valkey', ['--requirepass', 'a $b'], 'a $b||'],
    ['shop-cache', ['redis-server', '/etc/redis/redis.conf', '--save', '60', '1'], '||/etc/redis/redis.conf'],
    [
      'redis',
      shell('exec redis-server --requirepass "$(cat "/run/secrets/a b")" --port 1'),
      '|"$(cat "/run/secrets/a b")"|',
    ],
    ['redis', shell('redis-server --requirepass $PASSWORD; exit'), '|$PASSWORD|'],
    ['redis/redis-stack', [], 'x||', 'REDIS_ARGS=--requirepass x'],
    ['redis', ['redis-server', '--appendonly', 'yes'], null],
    ['redis', ['redis-server', '--save', ''], null],
    ['redis', ['redis-server', '--save', '', '--port', '1'], null],
    ['redis', shell('redis-server --save ""'), null],
    ['postgres', [], null],
  ]
  for (const [Image, Cmd, expected, variable] of cases) {
    const variables = redisVariables({ Image, Cmd, Entrypoint: [], Env: variable ? [variable] : [] })
    t.is(variables?.map((entry) => entry.replace(/^\w+=/, '')).join('|') ?? null, expected, Cmd.join(' '))
  }
})
