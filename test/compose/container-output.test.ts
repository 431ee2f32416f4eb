import { PassThrough } from 'node:stream'
import test from 'ava'
import type { Api } from '../../src/cli/api.js'
import { ContainerOutput } from '../../src/cli/compose/container-output.js'
import { LogPrinter } from '../../src/cli/compose/log-lines.js'
import { ContainerWatcher } from '../../src/compose/executor/container-watcher.js'
import { FakeClock } from '../manager/support/fake-clock.js'
import { ContainerModel } from './container-model.js'

const STEPS = ['restarting 1', 'start', 'restarting 1', 'start', 'exited 1', 'start', 'exited 0']
const OWN_TIME = '2020-01-01T00:00:00.000000000Z '

/** Follows four runs that print a line each. Bit N of `deliveries` says whether events arrive after step N. */
async function follow(endsAt: RegExp, Tty: boolean, deliveries: number): Promise<string[]> {
  const [daemon, clock] = [new ContainerModel(), new FakeClock()]
  const log: Buffer[] = []
  const streams: PassThrough[] = []
  const endStreams = (): void => {
    if (endsAt.test(daemon.states.get('a')!.Status)) for (const s of streams.splice(0)) s.end()
  }
  const act = (step: string): void => {
    daemon.act(`a ${step}`)
    // The line has two entries, as a long one does.
    for (const part of step === 'start' ? [OWN_TIME, `${log.length / 2}\n`] : []) {
      const text = Buffer.from(`${new Date(daemon.nowMs).toISOString().replace('Z', '000000Z')} ${part}`)
      log.push(Tty ? text : Buffer.from([1, 0, 0, 0, 0, 0, 0, text.length, ...text]))
      for (const s of streams) s.write(log.at(-1))
    }
    endStreams()
  }
  const stream = async (): Promise<PassThrough> => {
    const response = new PassThrough()
    response.write(Buffer.concat(log)) // all entries are of the same second, so `since` selects them all
    streams.push(response)
    endStreams()
    return response
  }
  const lines: string[] = []
  const printer = new LogPrinter({ hasPrefix: false, hasColour: false })
  printer.line = (_, line) => {
    lines.push(line)
    return ''
  }
  const states = new ContainerWatcher(daemon.api, 'p', clock)
  const output = new ContainerOutput(
    { get: async () => ({ Config: { Tty } }), stream } as unknown as Api,
    states,
    printer,
  )
  act('start')
  await states.open()
  output.follow(states.table.rows.get('a')!)
  states.listen((before) => output.update(states.table.rows.get('a')!, before.rows.get('a')))
  for (const [i, step] of STEPS.entries()) {
    act(step)
    if (deliveries & (1 << i)) daemon.deliver()
    await clock.settle()
  }
  await output.reading('a')
  return lines
}

for (const [engine, endsAt] of Object.entries({ dockerd: /exited|restarting/, Shoal: /exited/ }))
  test(`with the logs of ${engine}, each line is printed once, however late the events are`, async (t) => {
    const expected = [0, 1, 2, 3].map((run) => `${OWN_TIME}${run}`)
    for (const isTty of [false, true])
      for (let deliveries = 64; deliveries < 128; deliveries++)
        t.deepEqual(await follow(endsAt, isTty, deliveries), expected, deliveries.toString(2))
  })
