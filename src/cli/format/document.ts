import { stringifyJson } from '../../common/exact-json.js'
import type { Cli } from '../command.js'
import { templateMode } from '../output.js'
import { compile } from './template.js'

export const DOCUMENT_FORMAT_HELP = "format output: 'json', or a Go template"

/** Prints one response as `--format` asks: as JSON, by a template, or else as the text for people. */
export function printDocument<T extends object>(
  cli: Cli,
  document: T,
  format: string | undefined,
  textOf: (document: T) => string,
): void {
  if (!format) cli.out(textOf(document))
  else if (format === 'json') cli.out(`${stringifyJson(document)}\n`, 'data')
  else cli.out(`${compile(format, { strict: true })(document)}\n`, templateMode(format))
}
