#!/bin/sh
# Compiles test programs without optimisation, which a cargo profile cannot say. The libraries that they link keep their level.
# Optimising a test takes several times as long as running it.
case " $* " in
  *" opt-level=1 "*" --test "*) exec "$@" -C opt-level=0 ;;
  *) exec "$@" ;;
esac
