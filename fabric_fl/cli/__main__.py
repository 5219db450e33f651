"""`python -m fabric_fl.cli`: run the `fabric-fl` command, as subprocesses do."""

from fabric_fl.cli import main

if __name__ == "__main__":
    main(prog_name="fabric-fl")
