// npm run soak -- forecast [FAILURES] [--seed N] [--trace]
// See docs/internals/forecast.md.
import { parseArgs } from 'node:util'
import { soakSeed } from '../../support/seed.js'
import { brokenPromises, promisedFor, runTrial } from './forecast/trial.js'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { seed: { type: 'string' }, trace: { type: 'boolean' } },
})
const count = Number(positionals[0] ?? (values.seed ? 1 : 500))
if (!Number.isInteger(count) || count < 1) throw new Error(`invalid number of failures "${positionals[0]}"`)
const first = soakSeed(values.seed)
const totals = new Map<string, number>()
const add = (key: string): void => void totals.set(key, (totals.get(key) ?? 0) + 1)
const [margins, losses]: [number[], number[]] = [[], []]
let [promisedMore, promisedLess] = [0, 0]

for (let seed = first; seed < first + count; seed++) {
  const trial = await runTrial(seed, values.trace ? console.log : undefined)
  const { forecast, services } = trial
  const broken = brokenPromises(trial)
  for (const line of broken) console.log(`seed ${seed}: ${line}`)
  if (broken.length > 0) promisedMore++
  else if (services.some(({ name, happened }) => promisedFor(forecast, name).Outcome !== happened.Outcome))
    promisedLess++
  add(`failures of ${forecast.Nodes.length} hosts, quorum ${forecast.KeepsQuorum ? 'kept' : 'lost'}`)
  for (const { name, happened } of services) {
    const { Outcome, DowntimeSeconds, MaxLossSeconds } = promisedFor(forecast, name)
    const kind = forecast.Stacks.flatMap((stack) => stack.Services).find(({ Name }) => Name === name)?.Reasons[0]?.Kind
    add(
      `services: ${Outcome}, ${Outcome === happened.Outcome ? 'as forecast' : `but ${happened.Outcome}`} (${kind ?? 'no reason'})`,
    )
    if (Outcome === 'returns' && happened.Outcome === 'returns')
      margins.push(DowntimeSeconds! - happened.DowntimeSeconds!)
    if (MaxLossSeconds) losses.push(happened.MaxLossSeconds ?? Infinity)
  }
  if ((seed - first + 1) % 50 === 0) console.log(`${seed - first + 1} failures have run`)
}

const range = (all: number[]): string =>
  `${Math.min(...all)} to ${Math.max(...all)} s, median ${all.sort((a, b) => a - b)[all.length >> 1]} s`
for (const key of [...totals.keys()].sort()) console.log(`${String(totals.get(key)).padStart(6)} ${key}`)
if (margins.length > 0) console.log(`returned earlier than forecast by ${range(margins)}`)
if (losses.length > 0) console.log(`${losses.length} failovers lost the writes of ${range(losses)}`)
console.log(`of ${count} forecasts, ${promisedMore} promised more than happened, and ${promisedLess} a worse outcome`)
process.exitCode = promisedMore > 0 ? 1 : 0
