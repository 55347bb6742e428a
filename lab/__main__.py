"""python3 -m lab --help"""

import sys

from lab.runner import main

sys.exit(main())
