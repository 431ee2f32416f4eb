import { type Rng, seededRng } from '../../src/common/index.js'
import { call, clock, type Lab, type LabHost, until, webImage } from './support.js'

export interface StartTally {
  kills: number
  /** Of these, while the daemon came up. */
  whileStarting: number
  /** Of the starts that were let come to their end, ms. */
  readonly startsMs: number[]
  answered: number
  /** Commands that the daemon died under, by their name. */
  readonly cutShort: Record<string, number>
}

/** What is known to be wanted of a container; "either" where a command got no answer that decides it. */
type Wish = 'absent' | 'run' | 'stopped' | 'either'

interface Subject {
  readonly name: string
  wish: Wish
  policy: string
}

const POLICIES = ['no', 'always', 'unless-stopped', 'on-failure']
/** Exits shortly after its stop signal, so that the daemon can be killed in between. */
const SCRIPT = 'trap "sleep 0.1; exit 0" TERM; while :; do sleep 0.05; done'

/**
 * Kills the daemon of a host `kills` times, in the middle of `docker run`, `stop`, `rm` and `restart`, and while it starts. After
 * each, the next start must answer within `startMs`, and what should run must run; what nobody touched, as the same process.
 */
export async function killAmongStarts(
  l: Lab,
  h: LabHost,
  options: {
    readonly kills: number
    readonly seed: number
    readonly log: (line: string) => void
    /** Absent: as long as the lab waits for a daemon. */
    readonly startMs?: number
  },
): Promise<StartTally> {
  const rng = seededRng(options.seed)
  const image = await webImage(l, h)
  const tally: StartTally = { kills: 0, whileStarting: 0, startsMs: [], answered: 0, cutShort: {} }
  const guards = await Promise.all(
    POLICIES.map(async (policy) => {
      const name = `guard-${policy}`
      await run(h, image, { name, policy })
      return { name, pid: (await stateOf(h, name))!.Pid }
    }),
  )
  const subjects = Array.from({ length: 4 }, (_, i): Subject => ({ name: `s${i}`, wish: 'absent', policy: 'no' }))
  while (tally.kills < options.kills) {
    let isOver = false
    const work = subjects.map(async (s) => {
      while (!isOver && (await command(h, image, s, rng, tally)));
    })
    await clock.sleep(rng.random() * 800)
    await l.killDaemon(h)
    tally.kills++
    isOver = true
    await Promise.all(work)
    while (tally.kills < options.kills && rng.random() < 0.4) {
      const starting = l.startDaemon(h).catch(() => {}) // it says that it was killed
      await clock.sleep(rng.random() * 1500)
      await until('the daemon is killed while it starts', 60, () => l.killDaemon(h).then(() => true))
      await starting
      tally.kills++
      tally.whileStarting++
    }
    const begun = clock.monotonic()
    await l.startDaemon(h)
    const ms = Math.round(clock.monotonic() - begun)
    tally.startsMs.push(ms)
    const where = `seed ${options.seed}, kill ${tally.kills}`
    if (ms > (options.startMs ?? Number.POSITIVE_INFINITY)) throw new Error(`${where}: the start took ${ms} ms`)
    for (const { name, pid } of guards) {
      const state = await stateOf(h, name)
      if (!state?.Running || state.Pid !== pid)
        throw new Error(`${where}: ${name} was ${pid}, is ${JSON.stringify(state)}`)
    }
    for (const s of subjects) await agree(h, s, where)
    if (tally.startsMs.length % 20 === 0) options.log(summary(tally))
  }
  return tally
}

export function summary(t: StartTally): string {
  const sorted = [...t.startsMs].sort((a, b) => a - b)
  const at = (share: number): number => sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? 0
  const cut = Object.entries(t.cutShort).map(([name, n]) => `${n} ${name}`)
  return `${t.kills} kills, ${t.whileStarting} of them while it started; ${sorted.length} starts: median ${at(0.5)} ms, longest ${at(1)} ms; ${t.answered} commands answered, cut short: ${cut.join(', ') || 'none'}`
}

interface State {
  readonly Running: boolean
  readonly Pid: number
  readonly Status: string
}

const ask = (h: LabHost, method: string, path: string, body?: object): Promise<unknown> =>
  call(h.socket, method, path, { ...(body ? { body } : {}), timeoutMs: 20_000 })

/** Null: there is no such container. */
const stateOf = (h: LabHost, name: string): Promise<State | null> =>
  ask(h, 'GET', `/containers/${name}/json`).then(
    (c) => (c as { State: State }).State,
    (e) => {
      if (/No such container/.test((e as Error).message)) return null
      throw e
    },
  )

async function run(h: LabHost, image: string, { name, policy }: { name: string; policy: string }): Promise<void> {
  const HostConfig = { RestartPolicy: { Name: policy } }
  await ask(h, 'POST', `/containers/create?name=${name}`, { Image: image, Cmd: ['sh', '-c', SCRIPT], HostConfig })
  await ask(h, 'POST', `/containers/${name}/start`)
}

/** One command on one container; false when the daemon died under it. */
async function command(h: LabHost, image: string, s: Subject, rng: Rng, tally: StartTally): Promise<boolean> {
  const pick = <T>(list: readonly T[]): T => list[Math.floor(rng.random() * list.length)]!
  const what = s.wish === 'absent' ? 'run' : s.wish === 'run' ? pick(['stop', 'restart', 'rm']) : 'rm'
  const before = s.wish
  if (what === 'run') s.policy = pick(POLICIES)
  const [asked, after] = {
    run: [() => run(h, image, s), 'run'],
    stop: [() => ask(h, 'POST', `/containers/${s.name}/stop?t=2`), 'stopped'],
    restart: [() => ask(h, 'POST', `/containers/${s.name}/restart?t=2`), 'run'],
    rm: [() => ask(h, 'DELETE', `/containers/${s.name}?force=1`), 'absent'],
  }[what] as [() => Promise<unknown>, Wish]
  // Whoever asked for a restart wants it to run, whatever became of the daemon.
  s.wish = what === 'restart' && before === 'run' ? 'run' : 'either'
  try {
    await asked()
  } catch (e) {
    if ((e as { code?: string }).code === 'engineAnswer' && !/No such container/.test((e as Error).message)) throw e
    if ((e as { code?: string }).code !== 'engineAnswer') {
      tally.cutShort[what] = (tally.cutShort[what] ?? 0) + 1
      return false
    }
  }
  tally.answered++
  s.wish = after
  return true
}

async function agree(h: LabHost, s: Subject, where: string): Promise<void> {
  let state: State | null = null
  const isRight = async (): Promise<boolean> => {
    state = await stateOf(h, s.name)
    if (s.wish === 'run') return state?.Running === true
    if (s.wish === 'absent') return state === null
    // As with dockerd, the others come back with the daemon.
    if (s.wish === 'stopped') return ['always', 'on-failure'].includes(s.policy) || state?.Running === false
    return true
  }
  await until('agreement', 60, isRight).catch(() => {
    throw new Error(`${where}: ${s.name} (${s.policy}) should be ${s.wish} and is ${JSON.stringify(state)}`)
  })
  // From here on it is known.
  if (state === null) s.wish = 'absent'
  else if (s.wish !== 'run') s.wish = 'either'
}
