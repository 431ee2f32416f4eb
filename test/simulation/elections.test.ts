import test from 'ava'
import { seededRng } from '../../src/common/index.js'
import { Cluster, type Place } from './cluster.js'
import { ELECTION_MS, TICK_MS } from './plan.js'

const SEEDS = 100

/**
 * Two survivors of three with the same dice, started at the same instant: both time out at once, both win the pre-vote, both
 * vote for themselves. Ends when each was refused by the other.
 */
async function splitVote(seed: number, slowMs = 0): Promise<{ c: Cluster; survivors: readonly [Place, Place] }> {
  const c = await Cluster.of(3, seed)
  for (const p of c.places) p.kill()
  const survivors = c.places.slice(1) as [Place, Place]
  // Network and disk take the same time everywhere as well.
  c.rng.random = () => 0.5
  for (const p of survivors) {
    p.disk.faults.slowMs = slowMs
    p.dice = () => 0.5
    p.start(null)
  }
  let refusals = 0
  c.network.onSend = (m) => {
    if (m.type === 'MsgVoteResp' && m.reject) refusals++
  }
  // Whatever was drawn, their next timeouts are the same; from here on they differ.
  await c.until('both are candidates', () => survivors.every((p) => p.role === 'candidate'))
  for (const [i, p] of survivors.entries()) {
    const own = seededRng(seed * 2 + i)
    p.dice = () => own.random()
  }
  await c.until('each refused the other', () => refusals === 2)
  return { c, survivors }
}

test('two candidates that split the votes try again well before the next election timeout', async (t) => {
  const all: number[] = []
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { c, survivors } = await splitVote(seed)
    all.push(await c.untilWritten(survivors))
  }
  all.sort((a, b) => a - b)
  t.log(`ms: p50 ${all[SEEDS / 2]}, max ${all.at(-1)}`)
  t.true(all[SEEDS / 2]! < 3 * TICK_MS, 'mostly at the first try')
  t.true(all.at(-1)! < ELECTION_MS, 'without a whole election timeout')
})

test('slow disks do not keep candidates from each other for ever', async (t) => {
  let slowest = 0
  for (let seed = 1; seed <= SEEDS; seed++) {
    // A write takes half a second: longer than the first waits, shorter than an election timeout.
    const { c, survivors } = await splitVote(seed, ELECTION_MS)
    slowest = Math.max(slowest, await c.untilWritten(survivors))
  }
  t.log(`slowest: ${slowest} ms`)
  // Three times in a row as unlucky as at the start would take longer.
  t.true(slowest < 10 * ELECTION_MS)
})

test('half the votes of four members each: who lost begins again as well', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const c = await Cluster.of(4, seed)
    const [a, b, va, vb] = c.places as [Place, Place, Place, Place]
    const term = a.member.status().term + 1
    for (const p of c.places) p.kill()
    // The two campaign at once, the others' own timeouts come last; each candidate is heard first by another of them.
    let slow = false
    c.rng.random = () => (slow ? 0.9 : 0.1)
    for (const p of c.places) {
      p.dice = () => (p === a || p === b ? 0 : 0.99)
      p.start(null)
    }
    let refusals = 0
    c.network.onSend = (m) => {
      slow = m.type === 'MsgVote' && ((m.from === a.id && m.to === vb.id) || (m.from === b.id && m.to === va.id))
      if (m.type === 'MsgVoteResp' && m.reject) refusals++
    }
    await c.until('both are candidates', () => [a, b].every((p) => p.role === 'candidate'))
    for (const [i, p] of c.places.entries()) {
      const own = seededRng(seed * 10 + i)
      p.dice = () => own.random()
    }
    await c.until('both lost', () => [a, b].every((p) => p.role === 'follower'))
    t.deepEqual(
      c.places.map((p) => p.member.status().term),
      [term, term, term, term],
    )
    t.is(refusals, 4)
    t.true((await c.untilWritten(c.places)) < ELECTION_MS, `seed ${seed}`)
  }
})

test('a pre-vote that the others could not grant yet is asked for again before their own timeouts', async (t) => {
  const all: number[] = []
  for (let seed = 1; seed <= 20; seed++) {
    const c = await Cluster.of(3, seed)
    const [early, leader, late] = c.places as [Place, Place, Place]
    // Drawn as they follow the next leader: ten ticks here, nineteen there. Whose ticks come first differs by seed: the late one still
    // keeps its lease when the early one asks, or not any more.
    early.dice = () => 0
    late.dice = () => 0.99
    void early.member.transferLeadership(leader.id)
    await c.until('it leads, and both follow', () => c.places.every((p) => p.member.status().leader === leader.id))
    await c.pass(5 * TICK_MS + seed * 7)
    leader.kill()
    all.push(await c.untilWritten([early, late]))
  }
  t.log(`ms: ${all.map(Math.round).join(' ')}`)
  t.true(Math.max(...all) < 14 * TICK_MS)
})

/** The leader of three transfers leadership; virtual ms until another one leads. */
async function handOver(
  seed: number,
  prepare: (c: Cluster, leader: Place, others: readonly [Place, Place]) => Promise<void>,
  to?: (others: readonly [Place, Place]) => Place,
): Promise<{ ms: number; next: Place | undefined; others: readonly [Place, Place] }> {
  const c = await Cluster.of(3, seed)
  const [leader, ...rest] = c.places as [Place, Place, Place]
  const others = rest as [Place, Place]
  await prepare(c, leader, others)
  const begun = c.time.now
  const moved = leader.member.transferLeadership(to?.(others).id)
  let ended = false
  const done = moved.finally(() => {
    ended = true
  })
  await c.until('another one leads', () => others.some((p) => p.member.leading))
  const ms = c.time.now - begun
  await c.until('the call ends', () => ended)
  await done
  return { ms, next: others.find((p) => p.member.leading), others }
}

test('leadership moves within a few milliseconds', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const { ms, next, others } = await handOver(seed, async () => {})
    t.true(ms < 20, `${ms} ms`)
    t.is(next, others[0], 'to the one that was reachable the longest')
  }
})

test('an order to lead that is lost is given to another member', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const { ms, next, others } = await handOver(seed, async (c, leader, [first]) => {
      // The network still takes it for reachable.
      c.network.cut(leader.id, first.id)
    })
    t.is(next, others[1])
    t.true(ms < 0.5 * ELECTION_MS, `${ms} ms`)
  }
})

test('a member that has fallen silent is not chosen as transferee', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const { ms, next, others } = await handOver(seed, async (c, _leader, [first]) => {
      // As a host without power: nothing tells of its end.
      first.pausedUntil = c.time.now + 10 * ELECTION_MS
      await c.pass(6 * TICK_MS)
    })
    t.is(next, others[1])
    t.true(ms < 20, `${ms} ms`)
  }
})

test('a lost order to a member that was asked for by name is given again', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const { ms, next, others } = await handOver(
      seed,
      async (c, leader, [, second]) => {
        c.network.onSend = (m) => {
          if (m.type !== 'MsgTimeoutNow') return
          c.network.onSend = () => {}
          c.network.cut(leader.id, second.id)
          c.time.schedule(null, TICK_MS, () => c.network.heal())
        }
      },
      ([, second]) => second,
    )
    t.is(next, others[1])
    t.true(ms < 0.5 * ELECTION_MS, `${ms} ms`)
  }
})

test('a leader that nobody relieves goes on: what it is asked for is written at once', async (t) => {
  const c = await Cluster.of(3, 1)
  const [leader, first, second] = c.places as [Place, Place, Place]
  // Both hear everything but the order.
  c.network.distort = (m) => (m.type === 'MsgTimeoutNow' ? { ...m, to: leader.id } : m)
  let error: unknown = null
  leader.member.transferLeadership().catch((e: unknown) => {
    error = e
  })
  await c.until('the call ends', () => error !== null)
  t.is((error as { code: string }).code, 'transferFailed')
  t.true(
    [first, second].every((p) => (error as Error).message.includes(String(p.id))),
    String(error),
  )
  t.true((await c.untilWritten([leader])) < 20)
})

test('a leader that nobody relieved is stopped without asking them again', async (t) => {
  const c = await Cluster.of(3, 1)
  const [leader] = c.places as [Place, Place, Place]
  let orders = 0
  c.network.distort = (m) => {
    if (m.type !== 'MsgTimeoutNow') return m
    orders++
    return { ...m, to: leader.id }
  }
  const settled = async (work: Promise<void>): Promise<void> => {
    let open = true
    const end = (): void => {
      open = false
    }
    work.then(end, end)
    await c.until('it is settled', () => !open)
  }
  await settled(leader.member.transferLeadership())
  t.true(orders > 0)
  const told = orders
  const since = c.time.now
  await settled(leader.member.stop())
  t.is(orders, told)
  t.true(c.time.now - since < ELECTION_MS, `${c.time.now - since} ms`)
})

test('a leader that is stopped before it was announced hands over too', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const c = await Cluster.of(3, seed)
    const [first, second, third] = c.places as [Place, Place, Place]
    void first.member.transferLeadership(second.id)
    await c.until('the second one won', () => second.role === 'leader' && !second.member.leading)
    void second.member.stop()
    t.true((await c.untilWritten([first, third])) < 50, `seed ${seed}`)
  }
})

test('a stall of all members at once causes no election, since none counts it against the others', async (t) => {
  for (let seed = 1; seed <= 20; seed++) {
    const c = await Cluster.of(3, seed)
    const [leader, ...followers] = c.places as [Place, Place, Place]
    let votes = 0
    c.network.onSend = (m) => {
      if (m.type === 'MsgPreVote' || m.type === 'MsgVote') votes++
    }
    // The followers continue first, and hear nothing of the leader for half an election timeout.
    for (const p of followers) p.pausedUntil = c.time.now + 5 * ELECTION_MS
    leader.pausedUntil = c.time.now + 5.5 * ELECTION_MS
    await c.pass(10 * ELECTION_MS)
    t.is(votes, 0, `seed ${seed}`)
    t.true(leader.member.leading)
  }
})
