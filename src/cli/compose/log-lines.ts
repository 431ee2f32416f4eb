import { once } from 'node:events'
import { Writable } from 'node:stream'
import { StringDecoder } from 'node:string_decoder'

const COLOURS = [36, 33, 32, 35, 34, 96, 93, 92, 95, 94]

/** What is added to the lines. */
export interface LogStyle {
  readonly hasPrefix: boolean
  readonly hasColour: boolean
  /** Whether the present time is added, for output that comes without times. */
  readonly hasTime?: boolean
}

/** The name of a container without that of its project. */
export const shortName = (project: string, container: string): string =>
  container.startsWith(`${project}-`) || container.startsWith(`${project}_`)
    ? container.slice(project.length + 1)
    : container

/** Prefixes each line of output with its container's name, in a colour for each container. */
export class LogPrinter {
  readonly #colours = new Map<string, number>()
  #width = 0

  constructor(readonly style: LogStyle) {}

  /** Announces names, so that all lines are aligned from the first one on. */
  expect(names: readonly string[]): void {
    for (const n of names) {
      this.#width = Math.max(this.#width, n.length)
      if (!this.#colours.has(n)) this.#colours.set(n, COLOURS[this.#colours.size % COLOURS.length]!)
    }
  }

  line(name: string, line: string): string {
    const text = this.style.hasTime ? `${new Date().toISOString()} ${line}` : line
    if (!this.style.hasPrefix) return `${text}\n`
    this.expect([name])
    const prefix = `${name.padEnd(this.#width)}  | `
    return this.style.hasColour ? `\u001b[${this.#colours.get(name)}m${prefix}\u001b[0m${text}\n` : `${prefix}${text}\n`
  }

  /** Makes a stream for the output of a container. Whole lines are passed on to `to`. */
  writer(name: string, to: NodeJS.WritableStream): Writable {
    const decoder = new StringDecoder('utf8')
    let rest = ''
    const put = async (text: string): Promise<void> => {
      if (text !== '' && !to.write(text)) await once(to, 'drain')
    }
    return new Writable({
      write: (chunk: Buffer, _, done) => {
        const lines = (rest + decoder.write(chunk)).split('\n')
        rest = lines.pop()!
        put(lines.map((l) => this.line(name, l.replace(/\r$/, ''))).join('')).then(() => done(), done)
      },
      final: (done) => {
        put(rest === '' ? '' : this.line(name, rest)).then(() => done(), done)
      },
    })
  }
}
