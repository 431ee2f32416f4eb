import {
  type FailureForecast,
  type Forecast,
  failureText,
  groupByRemedy,
  impactText,
} from '../../common/api/forecast.js'
import { stringifyJson } from '../../common/exact-json.js'
import { printable } from '../../common/printable.js'
import { type Cli, type Command, Exit } from '../command.js'
import { getNode } from '../node-reference.js'
import { nameList } from '../polling.js'

export function registerWhatIf(parent: Command, cli: Cli): void {
  parent
    .command('what-if')
    .description(
      'Show what happens if each node, or the named ones together, fails now; exits with status 1 if that needs an operator',
    )
    .argument('[node...]')
    .option('--json', 'print the forecast as JSON')
    .action(async (names: string[], f: { json?: boolean }) => {
      if (names.includes('')) throw new Exit(1, 'a node name is empty: give a host name, an ID or self')
      const api = await cli.api()
      const node = await Promise.all(names.map(async (name) => (await getNode(api, name)).ID))
      const forecast = await api.get<Forecast>('/shoal/forecast', { node })
      cli.out(f.json ? `${stringifyJson(forecast)}\n` : forecastText(forecast))
      if (!forecast.Survives) throw new Exit(1)
    })
}

/** A line of the output, or a remedy for the lines above it. */
type Line = string | { readonly remedy: string }

/** Formats the forecast. A remedy that applies in several places is printed once, at the end, and has a number. */
export function forecastText({ Failures }: Forecast): string {
  const lines = Failures.flatMap((failure) => ['', ...sectionLines(failure)]).slice(1)
  const counts = new Map<string, number>()
  for (const line of lines) if (typeof line !== 'string') counts.set(line.remedy, (counts.get(line.remedy) ?? 0) + 1)
  const numbers = new Map([...counts].filter(([, count]) => count > 1).map(([remedy], i) => [remedy, `[${i + 1}]`]))
  const texts = lines.map((line) =>
    typeof line === 'string' ? line : `      remedy: ${numbers.get(line.remedy) ?? line.remedy}`,
  )
  if (numbers.size > 0) texts.push('', 'Remedies:')
  for (const [remedy, number] of numbers) texts.push(`  ${number} ${remedy}`)
  return texts.map((text) => `${printable(text)}\n`).join('')
}

function sectionLines(failure: FailureForecast): Line[] {
  const { Stacks, Reasons, KeepsQuorum } = failure
  const unaffected = Stacks.filter((stack) => stack.Services.length === 0).map((stack) => stack.Name)
  const lines: Line[] = [`If ${failureText(failure)}:`]
  if (Reasons.length > 0) lines.push(`  swarm: ${KeepsQuorum ? 'keeps its quorum' : 'needs an operator'}`)
  for (const { Cause, Remedy } of Reasons) lines.push(`    ${Cause}`, { remedy: Remedy })
  if (failure.Clients) lines.push(`  clients: ${failure.Clients.Message}`)
  for (const stack of Stacks) {
    if (stack.Services.length > 0) lines.push(`  ${stack.Type} ${stack.Name}: ${impactText(stack)}`)
    for (const { remedy, causes } of groupByRemedy(stack.Services)) {
      for (const [cause, names] of causes)
        lines.push(`    ${stack.Type === 'stack' ? `${names.join(', ')}: ` : ''}${cause}`)
      lines.push({ remedy })
    }
  }
  if (unaffected.length > 0) lines.push(`  keeps serving: ${nameList(unaffected)}`)
  if (Stacks.length === 0) lines.push('  no service is affected')
  return lines
}
