// Every order of requests, exits, timers, crashes and failures. The rules are in fake-host.ts.
import test from 'ava'
import type { ContainerRecord } from '../../../src/engine/container/record.js'
import { FakeHost, type Outcome, type Policy, REQUESTS, type RequestName, settle } from '../support/fake-host.js'

/** Takes minutes: two crashes or failing effects in a run, and the policies that differ little from the others. */
const IS_FULL = process.env.ENGINE_TEST_FULL === '1'
const NAMES = Object.keys(REQUESTS) as RequestName[]
const POLICIES: readonly Policy[] = [
  'unless-stopped',
  '--rm',
  ...(IS_FULL ? (['no', 'always', 'on-failure'] as const) : []),
]
const INITIAL = ['created', 'running', 'paused', 'after an exit'] as const
type Initial = (typeof INITIAL)[number]
type Choose = <T extends string>(options: readonly T[], about?: string) => T

async function exitNow(host: FakeHost): Promise<void> {
  if (host.hasProcess) host.exit(3)
  host.shim?.report?.()
  await settle()
}

async function open(policy: Policy, initial: Initial): Promise<FakeHost> {
  const host = new FakeHost(policy)
  await settle() // from here on this runs as a promise callback, which `settle` relies on
  await host.startDaemon()
  if (initial !== 'created') await host.request('start')
  if (initial === 'paused') await host.request('pause')
  if (initial === 'after an exit') await exitNow(host)
  return host
}

/** Repeats `run` with every sequence of choices, and returns their number. `isReplay`: an earlier run came this far. */
async function explore(run: (choose: Choose, isReplay: () => boolean) => Promise<FakeHost>): Promise<number> {
  const queue: number[][] = [[]]
  for (const prefix of queue) {
    const taken: number[] = []
    const trace: string[] = []
    const choose: Choose = (options, about = '') => {
      if (taken.length >= prefix.length) for (let i = 1; i < options.length; i++) queue.push([...taken, i])
      const index = prefix[taken.length] ?? 0
      taken.push(index)
      trace.push(about + options[index])
      return options[index]!
    }
    const { violations } = await run(choose, () => taken.length < prefix.length)
    if (violations.length > 0) throw new Error(`broken rule "${violations[0]}" after: ${trace.join(', ')}`)
  }
  return queue.length
}

// A request that arrives during an effect is queued, so it is enough to send requests between events.
for (const policy of POLICIES)
  test.serial(`${policy}: every order of three requests, an exit, and a crash or a failing effect`, async (t) => {
    t.timeout(600_000)
    const visited = new Map<string, number[][]>()
    const runs = await explore(async (choose, isReplay) => {
      const host = await open(policy, choose(INITIAL))
      const left = { requests: 3, exits: 1, faults: IS_FULL ? 2 : 1 }
      host.outcomeOf = (effect) => {
        if (left.faults === 0) return 'succeeds'
        const outcome = choose<Outcome>(['succeeds', 'fails', 'crashes'], `${effect} `)
        if (outcome !== 'succeeds') left.faults--
        return outcome
      }
      for (;;) {
        if (!isReplay()) {
          if (host.isDaemonUp) host.checkIdle()
          const [key, budget] = [host.key(), Object.values(left)]
          const earlier = visited.get(key) ?? []
          if (host.violations.length > 0 || earlier.some((b) => b.every((n, i) => n >= budget[i]!))) return host
          visited.set(key, [...earlier, budget])
        }
        const actions = possibleActions(host, left)
        if (actions.size === 0) return host
        const action = choose([...actions.keys()])
        await (actions.get(action)!() ?? settle())
      }
    })
    t.log(`${runs} runs, ${visited.size} states`)
    t.true(visited.size > 200)
  })

type Action = () => unknown

function possibleActions(host: FakeHost, left: Record<'requests' | 'exits' | 'faults', number>): Map<string, Action> {
  const actions = new Map<string, Action>()
  const limited = (kind: keyof typeof left, name: string, action: Action): void => {
    if (left[kind] === 0) return
    actions.set(name, () => {
      left[kind]--
      return action()
    })
  }
  if (host.hasProcess) limited('exits', 'exit', () => host.exit(3))
  if (!host.isDaemonUp) return actions.set('new daemon', () => host.startDaemon())
  if (host.shim?.exit && host.shim.report) actions.set('exit reported', host.shim.report)
  for (const [i, timer] of [...host.timers].entries()) actions.set(`timer ${i}`, timer)
  for (const name of NAMES) limited('requests', name, () => host.request(name))
  limited('faults', 'crash', () => {
    host.isDaemonUp = false
  })
  return actions
}

test.serial('any three requests at once are all answered, also during a commit', async (t) => {
  const names = ['start', 'stop', 'restart', 'kill', 'pause', 'rm', 'rm -f'] as const
  const runs = await explore(async (choose) => {
    const host = await open(choose(['always', '--rm']), choose(['created', 'running']))
    const during = choose(['nothing', 'commit', 'cleanup'])
    if (during === 'commit') void host.container.lifecycle.locked(settle)
    if (during === 'cleanup') void exitNow(host)
    await Promise.resolve()
    for (let i = 0; i < 3; i++) void host.send(choose(names))
    await settle()
    await settle()
    await exitNow(host)
    host.checkIdle()
    host.violations.push(...host.unanswered.map((name) => `${name} is answered`))
    return host
  })
  t.is(runs, 12 * names.length ** 3)
})

test.serial('a kill does not wait for a commit, but the cleanup does', async (t) => {
  const host = await open('no', 'running')
  await host.container.lifecycle.locked(async () => {
    await host.request('kill')
    await exitNow(host)
    t.deepEqual(host.events, ['start', 'kill'])
  })
  await settle()
  t.deepEqual(host.events, ['start', 'kill', 'die'])
})

test.serial('a stop cancels a restart in progress, and a kill shortens it', async (t) => {
  for (const [name, status, code] of [
    ['stop', 'exited', 'stopped'],
    ['kill', 'running', undefined],
  ] as const) {
    const host = await open('always', 'running')
    const restart = host.send('restart')
    await host.request(name)
    await exitNow(host)
    t.deepEqual([host.disk?.status, (await restart)?.code], [status, code])
  }
})

test.serial('a run without a restart policy syncs only its exit, and with --rm not even that', async (t) => {
  t.is((await open('no', 'after an exit')).syncs, 1)
  t.is((await open('--rm', 'after an exit')).syncs, 0)
})

test.serial('records of earlier versions open in every state', async (t) => {
  const running = { status: 'running', pid: 7 } as const
  const [stopped, asked] = [{ hasBeenManuallyStopped: true }, { isStartAsked: true }]
  // The policy, the record, the shim, and the statuses after the daemon's start and after the next exit.
  const cases: [Policy, Partial<ContainerRecord>, 'none' | 'running' | 'paused' | 'exited', string][] = [
    ['always', { status: 'created', hasBeenStartedBefore: false }, 'none', 'created created'],
    ['--rm', { status: 'created' }, 'none', 'created created'],
    ['no', { status: 'created' }, 'running', 'running exited'],
    ['no', { status: 'created' }, 'exited', 'exited exited'],
    ['always', running, 'running', 'running restarting'],
    ['no', running, 'paused', 'paused exited'],
    ['no', { ...running, status: 'paused' }, 'paused', 'paused exited'],
    ['no', running, 'none', 'exited exited'],
    ['on-failure', running, 'exited', 'running restarting'],
    ['--rm', running, 'exited', 'gone gone'],
    ['unless-stopped', { ...running, ...stopped }, 'running', 'running exited'],
    ['unless-stopped', { status: 'exited', ...stopped }, 'none', 'exited exited'],
    ['unless-stopped', { status: 'exited', ...stopped }, 'running', 'running restarting'],
    ['always', { status: 'exited', ...stopped }, 'none', 'running restarting'],
    ['no', { ...running, ...asked }, 'running', 'running running'],
    ['--rm', { status: 'exited', ...asked }, 'none', 'running gone'],
    ['no', { status: 'exited', ...asked }, 'running', 'running exited'],
    ['no', { status: 'exited', ...asked, ...stopped }, 'none', 'exited exited'],
    ['on-failure', { status: 'restarting' }, 'none', 'running restarting'],
    ['unless-stopped', { status: 'restarting', ...stopped }, 'none', 'exited exited'],
    ['always', { status: 'removing' }, 'none', 'gone gone'],
    ['always', { status: 'dead' }, 'none', 'dead dead'],
  ]
  await settle()
  for (const [policy, record, shim, expected] of cases) {
    const host = new FakeHost(policy, { hasBeenStartedBefore: true, ...record })
    const status = (): string => (host.disk ? host.container.record.status : 'gone')
    const title = JSON.stringify([policy, record, shim])
    if (shim !== 'none') host.shim = { pid: 7, isPaused: shim === 'paused', exit: null, report: null }
    if (shim === 'exited') host.exit(3)
    await host.startDaemon()
    if (shim === 'running' || shim === 'paused') t.true(host.hasProcess && host.container.record.pid === 7, title)
    const first = status()
    await exitNow(host)
    t.deepEqual([`${first} ${status()}`, host.violations], [expected, []], title)
  }
})
