import { quoted } from '../../common/rules/domain-route.js'
import { Exit } from '../command.js'

/** Runs a label's parser, and reports its error as the flag's. */
export function checkFlag<T>(flag: string, value: string, parse: () => T): T {
  try {
    return parse()
  } catch (error) {
    const cause = (error as Error).message.replace(/^(label|schedule) .*?: /, '')
    throw new Exit(1, `invalid ${flag} ${quoted(value)}: ${cause}`)
  }
}
