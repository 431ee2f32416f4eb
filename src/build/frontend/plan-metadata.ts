import { constants } from 'node:os'
import type { CommandLine } from '../dockerfile/common-instructions.js'
import { goList, goQuoteList } from '../dockerfile/go-text.js'
import { healthcheckText } from '../dockerfile/healthcheck.js'
import type { Instruction, PairsInstruction } from './instructions.js'
import { exposedPorts } from './ports.js'
import { dockerfileError } from './source-error.js'
import type { StagePlan } from './stage-plan.js'
import type { StageState } from './stage-state.js'

/** Instructions that only change the image configuration. */
export type MetadataInstruction = Exclude<Instruction, { kind: 'add' | 'copy' | 'run' | 'workdir' | 'arg' }>

const argv = (state: StageState, line: CommandLine): string[] =>
  line.isShell ? state.withShell(line.words.join(' ')) : [...line.words]

/**
 * Changes the image's configuration.
 *
 * @returns the text for the image's history; null for none
 * @throws invalid `badDockerfile`
 */
export function planMetadata(plan: StagePlan, step: MetadataInstruction): string | null {
  const { state } = plan
  const { settings, image } = state
  switch (step.kind) {
    case 'env':
    case 'label':
      return setPairs(plan, step)
    case 'maintainer':
      state.author = step.value
      return step.value
    case 'onbuild':
      state.onBuild.push(step.trigger)
      return null // as in BuildKit
    case 'cmd':
    case 'entrypoint': {
      plan.noteOnce(step)
      if (step.line.isShell && !settings.Shell?.length) plan.warn('JSONArgsRecommended', step.written)
      const words = argv(state, step.line)
      const member = step.kind === 'cmd' ? 'Cmd' : 'Entrypoint'
      if (step.kind === 'cmd') settings.ArgsEscaped = true
      else if (!plan.has('cmd')) delete settings.Cmd
      // An empty list is left out, as in docker's images.
      if (words.length > 0) settings[member] = words
      else delete settings[member]
      return goQuoteList(words)
    }
    case 'expose': {
      const ports = exposedPorts(plan, step.ports)
      for (const port of ports) image.ports.add(port)
      const entries = [...new Set(ports)].sort().map((port) => `${port}:{}`)
      return `map[${entries.join(' ')}]`
    }
    case 'healthcheck':
      plan.noteOnce(step)
      settings.Healthcheck = step.health
      return healthcheckText(step.health)
    case 'shell':
      settings.Shell = step.words
      return goList(step.words)
    case 'volume': {
      const paths = step.paths.map((path) => plan.expand(path))
      if (paths.includes('')) throw dockerfileError('VOLUME specified can not be an empty string')
      for (const path of paths) image.volumes.add(path)
      return goList(paths)
    }
    case 'user':
      settings.User = plan.expand(step.value)
      return settings.User
    case 'stopsignal':
      settings.StopSignal = checkedSignal(plan.expand(step.value))
      return settings.StopSignal
  }
}

function setPairs(plan: StagePlan, step: PairsInstruction): string {
  const { state } = plan
  if (step.isLegacy) plan.warn('LegacyKeyValueFormat', step.written)
  // All values are expanded first, since a pair does not see the others of its instruction.
  const pairs = step.pairs.map((p) => ({ name: plan.expand(p.name), value: plan.expand(p.value) }))
  for (const { name, value } of pairs) {
    if (step.kind === 'label') state.image.labels.set(name, value)
    else {
      plan.warnIfSecret('ENV', name)
      state.setEnv(name, value)
    }
  }
  return pairs.map((p) => `${p.name}=${p.value}`).join(' ')
}

const SIGNAL_MAX = 64

function checkedSignal(text: string): string {
  const name = text.toUpperCase().replace(/^SIG/, '')
  const isNumber = /^\d+$/.test(text) && Number(text) > 0 && Number(text) <= SIGNAL_MAX
  const isKnown =
    Object.hasOwn(constants.signals, `SIG${name}`) || /^RTM(?:IN(?:\+\d{1,2})?|AX(?:-\d{1,2})?)$/.test(name)
  if (!isNumber && !isKnown) throw dockerfileError(`invalid signal: ${text}`)
  return text
}
