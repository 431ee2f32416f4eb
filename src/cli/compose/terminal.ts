import { Option } from 'commander'
import type { Command } from '../command.js'

/**
 * Whether output to a stream is coloured. `ansi` is the value of --ansi. NO_COLOR (no-color.org) takes precedence over
 * it.
 */
export const hasColour = (stream: NodeJS.WriteStream, ansi: string): boolean =>
  !process.env.NO_COLOR && (ansi === 'always' || (ansi !== 'never' && stream.isTTY === true))

/** Adds -t, which has no effect since a terminal is used whenever there is one, and its opposite. */
export const terminalFlags = (c: Command): Command =>
  c
    .addOption(new Option('-t, --tty', 'allocate a pseudo-TTY').hideHelp())
    .addOption(new Option('--no-tty', 'disable pseudo-TTY allocation').hideHelp())
