// The limits for the pauses of a sized volume's writers (docs/reference/volumes.md, "Pauses").

/** The number of minutes for which a pause is reported. */
export const PAUSE_WINDOW_MINUTES = 15
/** The duration from which a pause counts towards the problem `volume_slow`. */
export const LONG_PAUSE_MS = 2000
