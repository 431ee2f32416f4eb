// What operators have asked of Swarm for years: each has a command, which the manual shows in use and a test tries.
import { readFileSync } from 'node:fs'
import test from 'ava'

const reach = 'integration/reach.test.ts'
const operators = 'integration/operators.test.ts'
const drain = 'integration/drain.test.ts'

/** What is wanted; words of a command as its page of the manual has them; a test that runs it, by file and words that stand there. */
const WANTS: readonly (readonly [want: string, page: string, command: string, file: string, words: string])[] = [
  ['a shell in any task', 'services', 'shoal exec web.2', reach, "'exec', `app."],
  ['what a task prints', 'services', '`attach`', reach, "'attach', '--no-stdin', 'app.w1'"],
  ['files of a task', 'services', 'shoal cp web.2', reach, "'cp', join(dir, 'file'), 'app.w1:/tmp/'"],
  ['what tasks use', 'services', 'shoal service stats --no-stream web', reach, "'service', 'stats'"],
  ['what nodes use', 'monitoring', 'shoal node stats', reach, "'node', 'stats'"],
  ['images without a registry', 'registries', 'shoal image distribute', reach, "'image', 'distribute'"],
  ['one login for all nodes', 'registries', 'shoal swarm login', reach, "'swarm', 'login'"],
  ['tokens that expire', 'registries', '--helper ecr-login', operators, "'--helper', 'lapse'"],
  [
    'a host emptied without a dip',
    'services',
    '--availability drain --order start-first --wait',
    drain,
    'drainAway(m1)',
  ],
  ['updates that lose no request', 'services', '--update-order start-first', drain, 'lostOf(results), []'],
  ['why a task does not start', 'services', 'shoal service explain big', drain, "'service', 'explain', 'big.1'"],
  ['how full a network is', 'networks', 'shoal network inspect --usage', 'docs/manual.test.ts', 'manual'],
  [
    'a larger network',
    'networks',
    'shoal network resize',
    'manager/allocator/allocator.test.ts',
    'a network in use grows',
  ],
  ['devices and what run has', 'services', '`--device`', operators, "'--device', '/dev/null:/dev/nothing'"],
  ['GPUs, each its own', 'services', '--gpus 1', operators, "'--gpus', '1'"],
  [
    'updates with a port of the host',
    '../reference/services',
    '`mode=host` always stops the old task',
    operators,
    'mode=host',
  ],
  ['jobs by the clock', 'jobs', '--schedule ', operators, "'--schedule'"],
  ['what became of them', 'jobs', 'shoal service runs report', operators, "'service', 'runs', 'job'"],
  ['secrets that change', 'secrets', 'shoal secret update', operators, "'secret', 'update'"],
  [
    'restart of one task',
    'services',
    'shoal service restart --detach web.2',
    operators,
    "'service', 'restart', 'web.1'",
  ],
  ['stop of one task', 'services', 'single task', operators, "'service', 'stop', 'web.1'"],
  ['stop and start', 'services', 'shoal service stop web', drain, "'service', 'stop', 'web'"],
  ['another address', 'maintenance', 'node update --advertise-addr', operators, "'--advertise-addr', address, 'self'"],
  ['recovery', 'recover', 'shoal swarm recover', 'integration/recover.test.ts', "'swarm', 'recover', '-f'"],
  ['clean-up of all nodes', 'storage', '--all-nodes', operators, "'prune', '--all-nodes'"],
  [
    'images removed in time',
    'storage',
    '"image-gc-threshold": 85',
    'daemon/image-gc.test.ts',
    'while the disk is too full',
  ],
  ['logs of tasks to come', 'services', 'logs --follow', 'manager/logs.test.ts', 'lines of tasks that come later'],
  ['all on one screen', 'cluster', 'shoal status', drain, "shoal(m1, 'status')"],
  [
    'hosts added by ssh',
    'cluster',
    'shoal node add',
    'integration/swarm-create.test.ts',
    'a host without Shoal is given it',
  ],
]

test('what operators have asked for has a command, a place in the manual and a test', (t) => {
  const missing = WANTS.flatMap(([want, page, command, file, words]) => [
    ...(readFileSync(`docs/manual/${page}.md`, 'utf8').includes(command)
      ? []
      : [`${want}: ${page}.md has no "${command}"`]),
    ...(readFileSync(`test/${file}`, 'utf8').includes(words) ? [] : [`${want}: test/${file} has no "${words}"`]),
  ])
  t.deepEqual(missing, [])
})
