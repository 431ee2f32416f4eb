import { didYouMean } from '../../common/suggest.js'
import { dockerfileError } from './errors.js'

/** A flag with a text, a switch that may have no value, or a flag with a text that may be repeated. */
export type FlagKind = 'text' | 'switch' | 'list'

/** The `--flags` of an instruction. */
export class Flags {
  private constructor(private readonly given: ReadonlyMap<string, readonly string[]>) {}

  /** Reads the flags, of which only the known ones may be given. @throws invalid `badDockerfile` */
  static read(flags: readonly string[], known: Readonly<Record<string, FlagKind>>): Flags {
    const given = new Map<string, string[]>()
    for (const flag of flags) {
      const [, name = '', value] = /^--([^=]*)(?:=(.*))?$/s.exec(flag) ?? []
      const kind = Object.hasOwn(known, name) ? known[name] : undefined
      if (!kind) throw dockerfileError(`unknown flag: ${name}${didYouMean(name, Object.keys(known))}`)
      const values = given.get(name) ?? []
      if (values.length > 0 && kind !== 'list') throw dockerfileError(`duplicate flag specified: ${name}`)
      if (value === undefined ? kind !== 'switch' : value === '' && kind === 'switch')
        throw dockerfileError(`missing a value on flag: ${name}`)
      if (kind === 'switch' && !/^(?:true|false)$/i.test(value ?? 'true'))
        throw dockerfileError(`expecting boolean value for flag ${name}, not: ${value}`)
      values.push(value ?? 'true')
      given.set(name, values)
    }
    return new Flags(given)
  }

  /** The names of those that are given. */
  get names(): readonly string[] {
    return [...this.given.keys()]
  }

  text(name: string): string {
    return this.given.get(name)?.[0] ?? ''
  }

  list(name: string): readonly string[] {
    return this.given.get(name) ?? []
  }

  /** The value of a switch; null if it is not given. */
  switch(name: string): boolean | null {
    const value = this.given.get(name)?.[0]
    return value === undefined ? null : value.toLowerCase() === 'true'
  }
}
