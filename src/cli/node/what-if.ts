import { ShoalOnlyError } from '../../common/engine-client.js'
import { stringifyJson } from '../../common/exact-json.js'
import {
  type FailureForecast,
  type Forecast,
  failureText,
  impactText,
  NO_FORECAST,
  type Reason,
} from '../../common/forecast.js'
import { printable } from '../../common/printable.js'
import { ApiError } from '../api.js'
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
      const forecast = await api.get<Forecast>('/shoal/forecast', { node }).catch((e: unknown) => {
        throw e instanceof ApiError && e.status === 404 && !(e instanceof ShoalOnlyError) ? new Exit(1, NO_FORECAST) : e
      })
      cli.out(f.json ? `${stringifyJson(forecast)}\n` : forecast.Failures.map(sectionText).join('\n'))
      if (!forecast.Survives) throw new Exit(1)
    })
}

function sectionText(failure: FailureForecast): string {
  const { Stacks, Reasons, KeepsQuorum } = failure
  const unaffected = Stacks.filter((stack) => stack.Services.length === 0).map((stack) => stack.Name)
  const lines = [`If ${failureText(failure)}:`]
  if (Reasons.length > 0)
    lines.push(`  swarm: ${KeepsQuorum ? 'keeps its quorum' : 'needs an operator'}`, ...reasonLines('', Reasons))
  for (const stack of Stacks) {
    if (stack.Services.length > 0) lines.push(`  ${stack.Type} ${stack.Name}: ${impactText(stack)}`)
    for (const service of stack.Services)
      lines.push(...reasonLines(stack.Type === 'stack' ? `${service.Name}: ` : '', service.Reasons))
  }
  if (unaffected.length > 0) lines.push(`  keeps serving: ${nameList(unaffected)}`)
  if (Stacks.length === 0) lines.push('  no service is affected')
  return lines.map((line) => `${printable(line)}\n`).join('')
}

const reasonLines = (prefix: string, reasons: readonly Reason[]): string[] =>
  reasons.flatMap(({ Cause, Remedy }) => [`    ${prefix}${Cause}`, `      remedy: ${Remedy}`])
