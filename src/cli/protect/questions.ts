// The questions of `shoal protect` on a terminal. Each answer becomes a flag.
import { createInterface, type Interface } from 'node:readline'
import type { Readable } from 'node:stream'
import { printable } from '../../common/printable.js'
import type { Labels } from '../../common/rules/labels.js'
import { standbyIntervalMs } from '../../common/rules/volume-standby.js'
import type { Project } from '../../compose/index.js'
import { type Cli, Exit } from '../command.js'
import { isProjectData } from '../deploy/data-group.js'
import { changedRoutes, containerPorts, routesOf } from '../deploy/domain-flags.js'
import { BACKUP_LABEL } from '../deploy/protection.js'
import { changedVolumeLabels, type ProtectFlags } from './changes.js'
import { STANDBY_COSTS } from './summary.js'

/** Asks questions, and reads a line for each. The caller closes it. */
export class Prompt {
  #reader: Interface | undefined
  #lines: AsyncIterator<string> | undefined

  constructor(
    private readonly cli: Cli,
    private readonly input: Readable,
  ) {}

  /** Repeats the question until `parse` accepts the answer. An empty answer means `proposal`. */
  async ask<T>(question: string, proposal: string, parse: (answer: string) => T): Promise<T> {
    this.#reader ??= createInterface({ input: this.input, terminal: false })
    this.#lines ??= this.#reader[Symbol.asyncIterator]()
    for (;;) {
      this.cli.err(`${question}${proposal && ` [${printable(proposal)}]`}: `)
      const line = await this.#lines.next()
      if (line.done) throw new Exit(1, '\nnothing was changed')
      try {
        return parse(line.value.trim() || proposal)
      } catch (error) {
        this.cli.err(`${(error as Error).message}\n`)
      }
    }
  }

  close(): void {
    this.#reader?.close()
  }
}

/** Asks for a domain, backups and a standby. The proposals keep what the project has. */
export async function askForFlags(prompt: Prompt, project: Project, labels: Labels): Promise<ProtectFlags> {
  const domain = await askForDomain(prompt, project)
  if (!Object.values(project.volumes).some(isProjectData)) return { domain }
  const schedule = labels[BACKUP_LABEL] || 'daily'
  const backup = await prompt.ask(
    'Backups (hourly, daily, weekly, a crontab schedule, or none)',
    schedule,
    (answer) => {
      changedVolumeLabels(labels, { backup: answer })
      return answer
    },
  )
  const question = `${STANDBY_COSTS.join('\n')}\nKeep a standby (yes or no)`
  const standby = await prompt.ask(question, standbyIntervalMs(labels) ? 'yes' : 'no', (answer) => {
    if (!/^(y|yes|n|no)$/i.test(answer)) throw new Error('answer yes or no')
    return /^y/i.test(answer)
  })
  return { domain, backup, standby }
}

async function askForDomain(prompt: Prompt, project: Project): Promise<string[]> {
  const services = Object.entries(project.services)
  const names = services.map(([name]) => name)
  const [likely = 'none'] =
    services.find(([, service]) => routesOf(service).length > 0) ??
    services.find(([, service]) => service.ports?.some((port) => !port.host_ip)) ??
    services.find(([, service]) => containerPorts(service).length > 0) ??
    []
  const name = await prompt.ask(`Service to serve with HTTPS (${names.join(', ')}, or none)`, likely, (answer) => {
    if (![...names, 'none'].includes(answer)) throw new Error(`no such service: ${printable(answer)}`)
    return answer
  })
  if (!names.includes(name)) return []
  const current = routesOf(project.services[name]!).join(',') || 'none'
  return prompt.ask(`Domain of ${name} (NAME[:PORT], or none)`, current, (answer) => {
    const flags = answer === current ? [] : [`${name}=${answer}`]
    changedRoutes(project, flags)
    return flags
  })
}
