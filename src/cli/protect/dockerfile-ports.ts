// Finds the ports that a service's Dockerfile exposes, without a build.
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { readFileText } from '../../common/file-text.js'
import type { Service } from '../../compose/index.js'
import { instructionsOf } from '../compose/dockerfile-images.js'

type Variables = Map<string, string | undefined>

interface Stage {
  readonly name: string
  readonly ports: string[]
  readonly variables: Variables
}

const VARIABLE = /\$(?:(\w+)|\{(\w+)(?::?-([^${}]*))?\})/g

const expand = (word: string, variables: Variables): string =>
  word
    .replace(/["']/g, '')
    .replace(VARIABLE, (_, plain, braced, otherwise) => variables.get(plain ?? braced) || (otherwise ?? ''))

/** Returns the ports in the Dockerfile of a build. There are none if it is in a remote context, or missing. */
export function dockerfilePorts(build: NonNullable<Service['build']>): string[] {
  const { context = '', dockerfile = 'Dockerfile', dockerfile_inline: inline, target = '' } = build
  const path = resolve(context, dockerfile)
  const text = inline ?? (context.startsWith('/') && existsSync(path) ? readFileText(path) : '')
  const args = new Map(Object.entries(build.args ?? {}).map(([name, value]) => [name, value ?? process.env[name]]))
  return exposedPorts(text, { target, args })
}

/** Returns the TCP ports after EXPOSE in the target stage, by default the last, and in the stages that it is based on. Pure. */
export function exposedPorts(text: string, { target, args }: { target: string; args: Variables }): string[] {
  const globals: Variables = new Map()
  const stages: Stage[] = []
  const stageNamed = (name: string): Stage | undefined => stages.find((stage) => stage.name === name.toLowerCase())
  for (const line of instructionsOf(text)) {
    const [keyword = '', ...words] = line.split(/\s+/)
    const instruction = keyword.toUpperCase()
    const variables = stages.at(-1)?.variables ?? globals
    if (instruction === 'FROM') {
      const [image = '', , name = String(stages.length)] = words.filter((word) => !word.startsWith('--'))
      const base = stageNamed(expand(image, globals))
      stages.push({ name: name.toLowerCase(), ports: [...(base?.ports ?? [])], variables: new Map(base?.variables) })
    } else if (instruction === 'EXPOSE') stages.at(-1)?.ports.push(...words.map((word) => expand(word, variables)))
    else if (instruction === 'ENV' && !words[0]?.includes('='))
      variables.set(words[0] ?? '', expand(words.slice(1).join(' '), variables))
    else if (instruction === 'ENV' || instruction === 'ARG')
      for (const word of words) {
        const [name = '', value] = word.split(/=(.*)/)
        const own = value === undefined ? globals.get(name) : expand(value, variables)
        variables.set(name, instruction === 'ARG' ? (args.get(name) ?? own) : own)
      }
  }
  const { ports = [] } = (target ? stageNamed(target) : stages.at(-1)) ?? {}
  return ports.flatMap((port) => /^(\d+)(\/tcp)?$/i.exec(port)?.[1] ?? [])
}
