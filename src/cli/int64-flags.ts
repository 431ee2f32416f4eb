// Parsers for flags that set a 64-bit field of the Engine API. Those of command.ts round, and are for calculations.
import { InvalidArgumentError } from 'commander'
import { parseExactDuration } from '../common/duration.js'
import { type Int64, type IntegerType, parseInt64, rangeText } from '../common/int64.js'
import { parseExactSize } from '../common/size.js'
import { duration, size, sizeOrUnlimited, unsigned, whole } from './command.js'

function outOfRange(type: IntegerType): never {
  throw new InvalidArgumentError(`value out of range: use a number ${rangeText(type)}`)
}

/** `checkSyntax` throws docker's error for a malformed value. */
const exact =
  (
    checkSyntax: (text: string) => number,
    parse: (text: string, type: IntegerType) => Int64 | null,
    type: IntegerType = 'int64',
  ) =>
  (text: string): Int64 => {
    const rounded = checkSyntax(text)
    return Number.isSafeInteger(rounded) ? rounded : (parse(text, type) ?? outOfRange(type))
  }

export const int64 = exact(whole, parseInt64)
export const uint64 = exact(unsigned, parseInt64, 'uint64')
export const size64 = exact(size, parseExactSize)
export const size64OrUnlimited = exact(sizeOrUnlimited, parseExactSize)
export const duration64 = exact(duration, parseExactDuration)
