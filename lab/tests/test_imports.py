"""No benchmark or suite has lost what it imports, also if CI does not run it."""

import importlib
import pkgutil
import unittest

import lab


class Imports(unittest.TestCase):
    def test_every_module_imports(self):
        names = [module.name for module in pkgutil.walk_packages(lab.__path__, "lab.")]
        self.assertIn("lab.bench.tickets", names)
        # These are programs, which run when they are imported.
        for name in (name for name in names if not name.startswith(("lab.guest.", "lab.__main__"))):
            with self.subTest(name):
                importlib.import_module(name)
